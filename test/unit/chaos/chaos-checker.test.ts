import { assert } from 'chai';
import { checkHistory, type CheckedFault, type CheckOptions, type Report } from '../../chaos/checker';
import type { History, Operation } from '../../chaos/history';
import { LOSS_REASONS, type ServerEvent } from '../../chaos/losses';

const TTL_MS = 4000;
/** The ports of the first primary and of its replica. */
const [A, B] = [1, 2];

/** A call that gives up, unless the details say otherwise. */
function call(keys: string[], requestedAt: number, endedAt: number, details: Partial<Operation> = {}): Operation {
    const defaults = { pid: 1, id: 1, isExclusive: true, minHoldTime: 0, outcome: 'refused' } as const;
    return { ...defaults, keys, requestedAt, endedAt, ...details };
}

function grant(keys: string[], requestedAt: number, from: number, until: number, minHoldTime = 0): Operation {
    const hold = { fencingTokens: keys.map(() => from + 1), from, until };
    return call(keys, requestedAt, until, { hold, minHoldTime, outcome: 'release' });
}

/** A lease of worker 1 that is lost after 10 s. */
function lostLease(ttlMs = TTL_MS): Operation[] {
    return [{ ...grant(['a'], 0, 1, 10_000), outcome: 'lost', ttlMs }];
}

function fault(startedAt: number, endedAt: number, effects: Partial<CheckedFault> = {}): CheckedFault {
    return { startedAt, endedAt, canStrandLocks: false, ...effects };
}

/** Returns the violations, one per line. */
function check(operations: Operation[], faults: CheckedFault[] = [], observed: Partial<History> = {}): string {
    return report({ operations, ...observed }, { faults }).violations.join('\n');
}

function report(history: Partial<History>, options: Partial<CheckOptions>): Report {
    return checkHistory(
        { operations: [], stalls: [], unhealthy: [], outages: [], ...history },
        {
            ttlMs: TTL_MS,
            isProtected: true,
            faults: [],
            areFaultsSurvivable: false,
            serverEventsOf: () => [],
            ...options,
        },
    );
}

/** The options for these events on the servers of key `a`, after B has first synchronized. */
function after(...events: [time: number, port: number, type: ServerEvent['type']][]): Partial<CheckOptions> {
    const ofA = events.map(([time, port, type]) => ({ time, port, type }));
    return { serverEventsOf: (key) => (key === 'a' ? [...ofA, { time: -10_000, port: B, type: 'synchronized' }] : []) };
}

/** Returns the reason for which an overlap at this time is tolerated, or 'violation'. */
function judgeOverlap(time: number, options: Partial<CheckOptions>, key = 'a'): string | undefined {
    const operations = [grant([key], time - 20, time - 10, time + 10), grant([key], time, time, time + 10)];
    const { overlaps, violations } = report({ operations }, options);
    return violations.length > 0 ? 'violation' : overlaps[0]?.reason;
}

suite('The checker of the chaos runs', () => {
    test('finds two holders, and a holder within the minHoldTime of another', () => {
        assert.isEmpty(check([grant(['a'], 0, 1, 50), grant(['a'], 0, 60, 70)]));
        assert.include(check([grant(['a'], 0, 1, 50), grant(['b', 'a'], 0, 40, 70)]), 'Two holders of a');
        assert.include(check([grant(['a'], 0, 1, 50, 100), grant(['a'], 0, 60, 70)]), 'Two holders of a');
    });

    test('finds holders of a semaphore whose weights exceed its permits, unless a loss of data explains them', () => {
        const holder = (weight: number, from: number, until: number): Operation => ({
            ...grant(['a'], from, from, until),
            isExclusive: false,
            semaphore: { permits: 6, weight },
        });
        assert.isEmpty(check([holder(3, 0, 50), holder(2, 10, 30), holder(1, 20, 50), holder(2, 40, 50)]));
        const operations = [holder(3, 0, 50), holder(2, 10, 30), holder(2, 20, 50)];
        assert.include(check(operations), 'The holders of a take 7 permits');
        const { overlaps, violations } = report({ operations }, { ...after([5, A, 'emptied']), isProtected: false });
        assert.deepEqual([overlaps.map(({ durationMs }) => durationMs), violations], [[10], []]);
    });

    test('tolerates no overlap after one failover or restart, however many faults accompany it', () => {
        const faults = [fault(0, 2000, { canStrandLocks: true }), fault(500, 2000, { canStrandLocks: true })];
        assert.equal(judgeOverlap(1500, { faults, ...after([1000, B, 'promoted']) }), 'violation');
        assert.equal(judgeOverlap(1500, { faults, ...after([1000, A, 'emptied']) }), 'violation');
        const recordedTwice = after([0, A, 'emptied'], [1000, B, 'promoted'], [1001, B, 'promoted']);
        assert.equal(judgeOverlap(1500, recordedTwice), 'violation');
    });

    test('names the broken condition if a replica copies an emptied server, and is promoted within one TTL', () => {
        const failover = (emptiedAt: number, emptied: number, copiedAt: number): Partial<CheckOptions> =>
            after([emptiedAt, emptied, 'emptied'], [copiedAt, B, 'synchronized'], [1000, B, 'promoted']);
        assert.equal(judgeOverlap(1500, failover(0, A, 500)), LOSS_REASONS.failoverAfterRestart);
        assert.equal(judgeOverlap(900, failover(0, A, 500)), 'violation');
        assert.equal(judgeOverlap(1500, failover(0, A, 500), 'on-another-shard'), 'violation');
        assert.equal(judgeOverlap(1500, failover(-3100, A, 500)), 'violation');
        assert.equal(judgeOverlap(1500, failover(0, B, 500)), 'violation');
        assert.equal(judgeOverlap(1500, failover(0, A, -500)), 'violation');
    });

    test('names the broken condition if a second failover promotes a replica that has not caught up', () => {
        const failovers = (synchronizedAt: number): Partial<CheckOptions> =>
            after([0, B, 'promoted'], [synchronizedAt, A, 'synchronized'], [10_000, A, 'promoted']);
        assert.equal(judgeOverlap(10_500, failovers(20_000)), LOSS_REASONS.secondFailover);
        assert.equal(judgeOverlap(10_500, failovers(6100)), LOSS_REASONS.secondFailover);
        assert.equal(judgeOverlap(10_500, failovers(5900)), 'violation');
    });

    test('without protection, tolerates an overlap for one TTL after an empty restart or the end of a failover', () => {
        const restart = { isProtected: false, ...after([0, A, 'emptied']) };
        assert.equal(judgeOverlap(3900, restart), LOSS_REASONS.restart);
        assert.equal(judgeOverlap(4100, restart), 'violation');
        const splitBrain = { isProtected: false, ...after([0, B, 'promoted'], [6000, A, 'synchronized']) };
        assert.equal(judgeOverlap(9900, splitBrain), LOSS_REASONS.failover);
        assert.equal(judgeOverlap(10_100, splitBrain), 'violation');
    });

    test('tolerates a lower fencing token only where it would tolerate an overlap', () => {
        const late = call(['a'], 1500, 1510, { hold: { fencingTokens: [1], from: 1500, until: 1510 } });
        const history = { operations: [grant(['a'], 1100, 1100, 1110), late] };
        assert.include(report(history, after([1000, B, 'promoted'])).violations.join(), 'The token of a regressed');
        assert.isEmpty(report(history, after([0, B, 'promoted'], [1000, A, 'promoted'])).violations);
    });

    test('finds an idle key whose caller is served late, or never', () => {
        assert.include(check([grant(['a'], 0, 1000, 1010)]), 'No holder of a for 1000 ms');
        assert.include(check([call(['a'], 0, 1000, { outcome: 'killed' }), call(['b'], 990, 1010)]), 'No holder of a');
    });

    test('finds an idle key whose callers all give up quickly', () => {
        const calls = Array.from({ length: 10 }, (_, index) => call(['a'], 300 * index, 300 * index + 150));
        assert.include(check(calls), 'No holder of a for 1500 ms');
    });

    test('does not take a key for idle while it is held or retained, or its caller needs a key that is', () => {
        assert.isEmpty(check([grant(['a'], 0, 1, 5000), call(['a'], 0, 5000), call(['a', 'b'], 0, 5000)]));
        assert.isEmpty(check([grant(['a'], 0, 1, 2, 3000), grant(['a'], 0, 3010, 3020)]));
    });

    test('tolerates an idle key only for as long as the fault explains it', () => {
        const strandsLocks = fault(0, 1000, { canStrandLocks: true });
        assert.isEmpty(check([call(['a'], 0, 4000)], [fault(0, 1000)]));
        assert.include(check([call(['a'], 0, 8000)], [fault(0, 1000)]), 'No holder of a for 4000 ms');
        assert.isEmpty(check([call(['a'], 0, 8000)], [strandsLocks]));
        assert.include(check([call(['a'], 8000, 9000)], [strandsLocks]), 'No holder of a');
        assert.isEmpty(check([call(['a'], 0, 8000)], [], { unhealthy: [{ startedAt: 0, endedAt: 1000 }] }));
    });

    test('allows more time on a busy machine, but still finds an idle key if some process is always stalled', () => {
        const stalls = Array.from({ length: 100 }, (_, index) => ({
            startedAt: 100 * index,
            endedAt: 100 * index + 100,
        }));
        assert.isEmpty(check([call(['a'], 0, 2000)], [], { stalls }));
        assert.include(check([call(['a'], 0, 2500)], [], { stalls }), 'No holder of a for 1000 ms');
    });

    test('treats a long stall as a fault', () => {
        const stalls = [{ startedAt: 0, endedAt: 600 }];
        assert.isEmpty(check([call(['a'], 0, 4000)], [], { stalls }));
        assert.include(check([call(['a'], 0, 5000)], [], { stalls }), 'No holder of a');
    });

    test('lets a killed waiter delay the queue until a later call has been served', () => {
        const crash = [grant(['a'], 0, 1, 20_000), call(['a'], 10, 100, { outcome: 'killed' })];
        assert.isEmpty(check([...crash, grant(['a'], 200, 23_000, 23_010)]));
        const later = [grant(['a'], 200, 20_010, 20_020), grant(['a'], 300, 23_000, 23_010)];
        assert.include(check([...crash, ...later]), 'No holder of a');
    });

    test('finds a deadlock between a nested and a multi-key call, unless the latter yields in time', () => {
        const deadlock = (until: number): Operation[] => [
            call(['account', 'order'], 0, until),
            grant(['account'], 0, 1, 2000),
            grant(['order'], 0, 1, until),
            call(['account'], 2000, until),
        ];
        assert.isEmpty(check(deadlock(4000)));
        assert.include(check(deadlock(20_000)), 'No holder of account');
    });

    test('does about twice the work for a history that is twice as long', () => {
        const countReads = (length: number): number => {
            let reads = 0;
            const counted = <T extends object>(item: T): T =>
                new Proxy(item, {
                    get(target, name): unknown {
                        reads += 1;
                        return Reflect.get(target, name);
                    },
                });
            const times = Array.from({ length }, (_, index) => 300 * index);
            const operations = times.map((time) => counted(grant(['a', 'b'], time, time + 200, time + 210)));
            const stalls = times.map((time) => counted({ startedAt: time, endedAt: time + 85 }));
            assert.isEmpty(check(operations, [], { stalls }));
            return reads;
        };
        assert.isBelow(countReads(400) / countReads(200), 2.2);
    });

    test('tolerates a lost lease only after a recent outage that is too long for its TTL', () => {
        const outage = fault(7000, 10_000);
        assert.isEmpty(check(lostLease(), [outage]));
        assert.isEmpty(check(lostLease(), [], { stalls: [outage] }));
        assert.isEmpty(check(lostLease(), [], { unhealthy: [outage] }));
        assert.include(check(lostLease(), [fault(1000, 4000)]), 'A lease was lost');
        assert.include(check(lostLease(), [fault(9200, 10_000)]), 'A lease was lost');
        assert.isEmpty(check(lostLease(1000), [fault(9200, 10_000)]));
    });

    test('counts several outages of a lease as one, each until the client can have reconnected', () => {
        assert.isEmpty(check(lostLease(), [fault(7000, 7600), fault(8500, 9100)]));
    });

    test('lets no brief stall or reset excuse a lost lease', () => {
        const stalls = [{ startedAt: 9000, endedAt: 9085 }];
        assert.include(check(lostLease(1000), [fault(9000, 9010)], { stalls }), 'A lease was lost');
    });

    test('lets nothing that happens to another worker excuse a lost lease or an outage', () => {
        const judge = (pid: number): string => {
            const pause = fault(7000, 10_000, { pid });
            return check(lostLease(), [pause], { stalls: [pause], outages: [{ ...pause, pid: 1 }] });
        };
        assert.isEmpty(judge(1));
        assert.match(judge(2), /A lease was lost.*\nA call reported an outage/);
    });

    test('tolerates a lost lease if its servers may have lost its lock', () => {
        const history = { operations: lostLease() };
        const failover = after([9000, B, 'promoted']);
        assert.include(report(history, failover).violations.join(), 'A lease was lost');
        assert.isEmpty(report(history, { ...failover, isProtected: false }).violations);
    });

    test('lets a brief stall excuse an outage only if the call can have timed out', () => {
        const stalls = [{ startedAt: 0, endedAt: 85 }];
        assert.include(check([call(['a'], 0, 100)], [], { stalls, outages: stalls }), 'A call reported an outage');
        assert.isEmpty(check([call(['a'], 0, 250)], [], { stalls, outages: [{ startedAt: 0, endedAt: 250 }] }));
    });

    test('tolerates an error that reports an outage only if a fault has disrupted the call', () => {
        const outages = [{ startedAt: 5000, endedAt: 5100 }];
        assert.include(check([], [fault(0, 1000)], { outages }), 'A call reported an outage');
        assert.isEmpty(check([], [fault(4000, 5000)], { outages }));
    });

    test('excuses no lost lease and no dropped job if the faults are survivable', () => {
        const resume = call(['b'], 9990, 10_000, { job: { startedAt: 5000, endedAt: 9000 } });
        const faults = [fault(5000, 10_000)];
        const history = { operations: [...lostLease(), resume], stalls: faults, unhealthy: faults };
        assert.isEmpty(report(history, { faults }).violations);
        const { violations } = report(history, { faults, areFaultsSurvivable: true });
        assert.match(violations.join(), /A job was dropped.*A lease was lost/);
    });

    test('finds a starved call, and allows a longer wait for a longer TTL', () => {
        const operations = [grant(['a'], 0, 1, 70_000), call(['a'], 0, 70_000)];
        assert.include(check(operations), 'A call waited 70000 ms');
        assert.isEmpty(report({ operations }, { ttlMs: 15_000 }).violations);
    });

    test('tolerates a dropped job only if a fault has lost its lock or outlasted it', () => {
        const resume = (endedAt: number): Operation[] => [
            call(['a'], endedAt - 10, endedAt, { job: { startedAt: 10_000, endedAt: 10_000 + TTL_MS } }),
        ];
        assert.include(check(resume(11_000)), 'A job was dropped');
        assert.include(check(resume(15_000)), 'A job was dropped');
        assert.include(check(resume(11_000), [fault(10_000, 10_500)]), 'A job was dropped');
        assert.isEmpty(check(resume(15_000), [fault(10_000, 14_500)]));
        const judge = (options: Partial<CheckOptions>): string =>
            report({ operations: resume(11_000) }, options).violations.join();
        assert.include(judge(after([9000, A, 'emptied'])), 'A job was dropped');
        assert.isEmpty(judge(after([10_500, A, 'emptied'])));
        assert.include(judge(after([10_500, B, 'promoted'])), 'A job was dropped');
        assert.isEmpty(judge({ isProtected: false, ...after([10_500, B, 'promoted']) }));
    });
});
