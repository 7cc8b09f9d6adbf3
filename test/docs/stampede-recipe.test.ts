import { assert } from 'chai';
import { openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { recipeWith, runRecipe } from './runRecipe';

const CALLERS = 30;

/** Misses the cache from all callers at once. The first load lasts until all the others wait, and then ends as given. */
async function stampede(endFirstLoad: () => string): Promise<{ loads: number; served: number; modes: string[] }> {
    const lock = await openLock({ ...(await RedisServer.start()).settings, 'options.max_waiters': 5 });
    let loads = 0;
    let modes: string[] = [];
    const load = async (): Promise<string> => {
        if (++loads > 1) return 'value';
        await waitForWaiters(lock, 'fill:key', CALLERS - 1);
        modes = [...new Set((await lock.inspect(null, 'fill:key')).firstWaiters.map(({ mode }) => mode))];
        return endFirstLoad();
    };
    const code = `${recipeWith('function getOrLoad')} return getOrLoad(null, 'key', load);`;
    const scope = { lock, cache: new Map(), load };
    const results = await Promise.allSettled(Array.from({ length: CALLERS }, () => runRecipe(code, scope)));
    const served = results.filter((result) => result.status === 'fulfilled' && result.value === 'value').length;
    return { loads, served, modes };
}

suite('The cache stampede recipe', () => {
    test('loads once, while the other callers wait in shared mode', async () => {
        assert.deepEqual(await stampede(() => 'value'), { loads: 1, served: CALLERS, modes: ['shared'] });
    });

    test('loads once more if the first load fails, and serves all the waiters', async () => {
        assert.include(await stampede(() => assert.fail('The source is down.')), { loads: 2, served: CALLERS - 1 });
    });
});
