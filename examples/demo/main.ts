/** `npm start`: runs the same sale on three replicas of the inventory service, without the lock and then with it. */
import { redisBinary } from '../../test/support/redisBinary';
import { Deployment, type DeploymentOptions } from './Deployment';
import { Sale } from './Sale';
import { drawTimeline } from './timeline';

const STOCK = 16;
const KILL_AT_STOCK = 10;
const LOCK_TTL_MS = 3000;
const AXIS_MS = 10_000;
const REDRAW_INTERVAL_MS = 100;

/** On a terminal the timeline grows while the sale runs. Otherwise it is printed once, at the end. */
async function runWithTimeline(sale: Sale): Promise<void> {
    const start = performance.now();
    let cursorUp = '';
    const draw = (): void => {
        const lines = drawTimeline(sale.rows, start, performance.now(), AXIS_MS).split('\n');
        const clearLine = cursorUp && '\u001B[2K';
        console.log(cursorUp + lines.map((line) => clearLine + line).join('\n'));
        cursorUp = `\u001B[${lines.length}A`;
    };
    const isLive = process.stdout.isTTY && process.stdout.columns >= 80;
    const timer = isLive ? setInterval(draw, REDRAW_INTERVAL_MS) : undefined;
    await sale.run().finally(() => clearInterval(timer));
    draw();
}

async function runSale(lockKind: DeploymentOptions['lockKind'], killAtStock?: number): Promise<Sale> {
    const deployment = await Deployment.start({ replicas: 3, lockKind, lockTtl: LOCK_TTL_MS });
    const sale = new Sale(deployment, { stock: STOCK, latency: () => 250 + Math.random() * 150, killAtStock });
    try {
        await runWithTimeline(sale);
    } finally {
        await deployment.stop();
    }
    const verdict = sale.sold > STOCK ? `oversold by ${sale.sold - STOCK}` : sale.isExact ? 'exact' : 'incorrect';
    console.log(`\nSold ${sale.sold} of ${STOCK} tickets, with ${sale.overlaps} overlapping updates: ${verdict}.`);
    return sale;
}

async function main(): Promise<void> {
    // Installing a server prints messages, which belong above the demo's output.
    redisBinary();
    console.log(`Three replicas of examples/inventory-service sell ${STOCK} tickets over HTTP. Each is`);
    console.log('a container built from config/config.yml, and finds a password-protected Redis');
    console.log('through discovery and a credential store.\n\n█ updating the stock   · waiting');

    console.log('\n1. Without the lock\n');
    await runSale('null');

    console.log('\n2. With the lock. One replica is killed while holding it, and the others');
    console.log(`   continue when its TTL of ${LOCK_TTL_MS / 1000} s expires.\n`);
    const sale = await runSale('redis', KILL_AT_STOCK);
    if (!sale.isExact) {
        throw new Error(
            'The stock was not protected. Either the lock has a fault, or a replica stalled beyond the TTL.',
        );
    }
}

main().catch((error: Error) => {
    console.error(error.message);
    process.exitCode = 1;
});
