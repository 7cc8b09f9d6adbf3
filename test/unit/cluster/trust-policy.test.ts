import { assert } from 'chai';
import { SlotMap } from '../../../src/connect/ioredis/cluster/SlotMap';
import {
    chooseFirstAnswer,
    findReplacement,
    isOurCluster,
    nextMapFrom,
    type Answer,
    type KnownCluster,
} from '../../../src/connect/ioredis/cluster/trustPolicy';
import { PORT, replyError, slotsReply } from './FakeNetwork';

const SEED = '10.0.0.100';

/** Reads a list of primaries such as `10.0.0.1=a 10.0.0.2=b`, where the letters are node ids. */
function mapOf(primaries: string): SlotMap {
    const shards = primaries.split(' ').map((primary) => {
        const [host = '', id] = primary.split('=');
        return [{ host, id }];
    });
    return SlotMap.parse(slotsReply(...shards), (host, port) => ({ host: String(host), port }));
}

function knowing(map: SlotMap, hasNodeAsSeed = false): KnownCluster {
    return { map, seedAddresses: new Set([`${SEED}:${PORT}`]), hasNodeAsSeed };
}

const failure = (error: Error): Answer => ({ kind: 'failed', fault: { address: 'redis', error } });

const OURS = mapOf('10.0.0.1=a 10.0.0.2=b');
const OTHER = mapOf('10.0.0.1=x 10.0.0.2=y');

const up: Answer = { kind: 'up', map: OURS };
const down: Answer = { kind: 'down', map: OURS };
const other: Answer = { kind: 'up', map: OTHER };
const alias: Answer = { kind: 'up', map: OTHER, reachedAt: `10.0.0.1:${PORT}` };
const otherDown: Answer = { kind: 'down', map: OTHER };
const third: Answer = { kind: 'up', map: mapOf('10.0.0.8=p 10.0.0.9=q') };
const dead = failure(new Error('connect ECONNREFUSED'));
const denied = failure(replyError('WRONGPASS invalid username-password pair'));
const loading = failure(replyError('LOADING Redis is loading the dataset in memory'));
const full = failure(replyError('ERR max number of clients reached'));

suite('The trust policy of a Cluster client', () => {
    for (const [description, ours, presented, isTrusted] of [
        ['the same ids at new addresses', '10.0.0.1=a 10.0.0.2=b', '10.0.0.3=a 10.0.0.4=b', true],
        ['one common id of three', '10.0.0.1=a 10.0.0.2=b 10.0.0.3=c', '10.0.0.1=x 10.0.0.2=y 10.0.0.3=c', true],
        ['new ids at the same addresses', '10.0.0.1=a 10.0.0.2=b', '10.0.0.1=x 10.0.0.2=y', false],
        ['no ids, like our map', '10.0.0.1 10.0.0.2', '10.0.0.1 10.0.0.3', true],
        ['no ids, unlike our map', '10.0.0.1=a 10.0.0.2=b', '10.0.0.1 10.0.0.2', false],
        ['only an empty id in common', '10.0.0.1=a 10.0.0.2=', '10.0.0.1=x 10.0.0.2=', false],
        ['a new id for the sole primary at a seed', `${SEED}=a`, `${SEED}=x`, true],
        ['a new id for the sole primary at a host name', 'redis=a', 'redis=x', true],
        ['a new id for the sole primary at another IP address', '10.0.0.1=a', '10.0.0.1=x', false],
        ['more nodes than our sole primary at a seed', `${SEED}=a`, `${SEED}=x 10.0.0.2=y`, false],
        ['new ids for two primaries at host names', 'one=a two=b', 'one=x two=y', false],
    ] as const) {
        test(`${isTrusted ? 'trusts' : 'distrusts'} a map with ${description}`, () => {
            assert.strictEqual(isOurCluster(knowing(mapOf(ours)), mapOf(presented)), isTrusted);
        });
    }

    test('takes the next map only from a node of our Cluster that says that the Cluster is up', () => {
        const usable = [up, down, other, dead, loading].filter((answer) => nextMapFrom(knowing(OURS), answer));
        assert.sameMembers(usable, [up]);
    });

    test('prefers a working Cluster for its first map, then one that is down, and then reports a refusal', () => {
        const answers = [dead, denied, down, up];
        while (answers.length > 0) assert.strictEqual(chooseFirstAnswer(answers), answers.pop());
    });

    for (const [situation, seedKind, ofNodes, ofSeeds, follows] of [
        ['all our nodes are dead', 'service', [dead, dead], [other], true],
        ['half of our nodes remain', 'service', [down, down, dead, dead], [other], true],
        ['most of our nodes remain', 'service', [down, down, dead], [other], false],
        ['one node says that our Cluster is up', 'service', [up, dead, dead], [other], false],
        ['a seed says that our Cluster is up', 'service', [dead, dead], [up, other, other], false],
        ['only the addresses of our nodes lead elsewhere', 'service', [other, other], [dead], false],
        ['the other Cluster is down', 'service', [dead, dead], [otherDown], false],
        ['as many seeds lead to our Cluster', 'service', [dead, dead], [down, other], false],
        ['fewer seeds lead to our Cluster', 'service', [dead, dead], [down, third, other, other], true],
        ['two seeds lead to different Clusters, and one to ours', 'service', [dead], [down, other, third], false],
        ['none of our nodes remains', 'node', [other, dead, dead], [other], true],
        ['one of our nodes remains', 'node', [other, dead, down], [other], false],
        ['one of our nodes is loading its data', 'node', [other, dead, loading], [other], false],
        ['one of our nodes is at maxclients', 'node', [other, dead, full], [other], false],
        ['a server with another password has the address of a node', 'node', [other, denied, dead], [other], true],
        ['half of our nodes reject the password', 'node', [other, dead, denied, denied], [other], false],
        ['servers with other passwords have most addresses', 'service', [dead, denied, denied], [other], true],
        ['one node remains, but two seeds agree', 'node', [other, other, down], [other, other], true],
        ['one node remains, and two seeds name one address', 'node', [other, dead, down], [alias, alias], false],
        ['one node remains, and two seeds disagree', 'node', [other, third, down], [other, third], false],
    ] as const) {
        test(`${follows ? 'follows' : 'does not follow'} seeds at the address of a ${seedKind} if ${situation}`, () => {
            const replacement = findReplacement(knowing(OURS, seedKind === 'node'), { ofNodes, ofSeeds });
            assert.isTrue(replacement === (follows ? OTHER : undefined));
        });
    }
});
