import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { badOption, noQuorumError } from '../../../src/errors';
import { collectVotes, countVotes, isDecided, quorumOf, type Vote } from '../../../src/store/redlock/votes';
import { Gate } from '../../support/eventLoop';
import { outageError } from '../../support/outageError';

const YES: Vote<boolean> = { kind: 'yes', reply: true };
const NO: Vote<boolean> = { kind: 'no', reply: false };
const ERROR: Vote<boolean> = { kind: 'error', error: outageError() };

suite('Redlock vote counting', () => {
    test('a quorum is a strict majority', () => {
        assert.deepEqual([1, 2, 3, 4, 5].map(quorumOf), [1, 2, 2, 3, 3]);
    });

    for (const [description, votes, expected] of [
        ['two yes votes', [YES, YES], false],
        ['a tie', [YES, NO, YES, ERROR], false],
        ['three yes votes', [YES, YES, YES], true],
        ['three no votes', [NO, NO, NO], true],
        ['three votes that are no or errors', [NO, ERROR, ERROR], false],
        ['all votes, without a majority', [YES, YES, NO, ERROR, ERROR], true],
    ] as const) {
        test(`a ballot of five nodes is ${expected ? 'decided' : 'undecided'} after ${description}`, () => {
            assert.strictEqual(isDecided(new Map<number, Vote<boolean>>(votes.entries()), 5), expected);
        });
    }

    test('the cause of a failed ballot is NO_QUORUM if every error is transient', () => {
        const error = noQuorumError([outageError('redis-2')]);
        assert.propertyVal(error, 'code', 'NO_QUORUM');
        assert.include(error.message, 'redis-2 is unavailable');
    });

    test('a permanent error takes precedence over NO_QUORUM', () => {
        const permanent = badOption('credential.password', 'is wrong.');
        assert.strictEqual(noQuorumError([outageError('redis-2'), permanent]), permanent);
    });

    suite('collectVotes', () => {
        type Node = () => Promise<boolean>;
        const ballot = { send: (node: Node) => node(), isYes: (reply: boolean) => reply };
        const replying =
            (reply: boolean): Node =>
            () =>
                Promise.resolve(reply);

        test('does not wait for a minority', async () => {
            const silent: Node = () => new Promise(() => undefined);
            const votes = await collectVotes([silent, replying(true), replying(true)], ballot);
            assert.strictEqual(countVotes(votes, 'yes'), 2);
        });

        test('records a rejection as an error, not as a no', async () => {
            const failing: Node = () => Promise.reject(outageError());
            const votes = await collectVotes([failing, replying(false), replying(true)], ballot);
            assert.deepEqual([countVotes(votes, 'error'), countVotes(votes, 'no')], [1, 1]);
        });

        test('waits for the required node even after the outcome is decided', async () => {
            const reply = new Gate();
            const requiredNode: Node = () => reply.opened.then(() => true);
            const votes = collectVotes([requiredNode, replying(true), replying(true)], {
                ...ballot,
                requiredNodes: [requiredNode],
            });
            assert.strictEqual(await Promise.race([votes, nextIteration('pending')]), 'pending');
            reply.open();
            assert.strictEqual(countVotes(await votes, 'yes'), 3);
        });
    });
});
