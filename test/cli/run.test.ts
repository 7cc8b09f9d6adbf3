import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { constants, readdirSync, readFileSync } from 'node:fs';
import { assert } from 'chai';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { BINARY, Cli, UNREACHABLE_URI, uriOf, writeConfig, type CliOptions } from './Cli';

/** Short enough that a renewal, and with it the discovery of a loss, comes within a second. */
const SHORT_TTL = ['--ttl', '3000'];

suite('redis-lock run', () => {
    let server: RedisServer;

    suiteSetup(async () => {
        server = await RedisServer.startForSuite();
    });

    suiteTeardown(() => server.stop());

    const run = (...args: readonly string[]): Cli => new Cli(['run', ...args], { uri: uriOf(server) });
    const holdElsewhere = (key: string): Promise<unknown> => server.client.set(key, 'other', 'PX', 600_000);

    /** Runs a shell script and waits until it has started. */
    async function startScript(script: string, ...args: readonly string[]): Promise<Cli> {
        const cli = run(...args, '--', 'sh', '-c', `echo started; ${script}`);
        await waitFor(() => cli.stdout.includes('started'));
        return cli;
    }

    async function waitForRenewal(key: string): Promise<void> {
        let previous = Infinity;
        await waitFor(async () => {
            const remaining = await server.client.pttl(key);
            const isRenewed = remaining > previous;
            previous = remaining;
            return isRenewed;
        });
    }

    test("passes through the command's input, output and exit code", async () => {
        const cli = run('io', '--', 'sh', '-c', 'cat; exit 7');
        cli.endInput('hello\n');
        assert.deepEqual(await cli.result(), { stdout: 'hello\n', stderr: '', exitCode: 7 });
    });

    test('gives the command its fencing token', async () => {
        const { stdout } = await run('token', '--', 'printenv', 'REDIS_LOCK_FENCING_TOKEN').result();
        assert.match(stdout, /^\d{16}\n$/);
    });

    test('renews the lock while the command runs, and releases it afterwards', async () => {
        const cli = await startScript('cat', 'renewed', ...SHORT_TTL);
        await waitForRenewal('renewed');
        cli.endInput('');
        assert.strictEqual(await cli.exited, 0);
        assert.strictEqual(await server.client.exists('renewed'), 0);
    });

    test('--try exits silently with 75 if the lock is held', async () => {
        await holdElsewhere('busy');
        assert.deepEqual(await run('busy', '--try', '--', 'echo', 'ran').result(), {
            stdout: '',
            stderr: '',
            exitCode: 75,
        });
    });

    test('--timeout reports the timeout and exits with 75', async () => {
        await holdElsewhere('late');
        const { stdout, stderr, exitCode } = await run('late', '--timeout', '50', '--', 'echo', 'ran').result();
        assert.match(stdout + stderr, /^redis-lock: Timed out .*"late".*\n$/);
        assert.strictEqual(exitCode, 75);
    });

    test('waits indefinitely by default, and says that it is waiting', async () => {
        await holdElsewhere('taken');
        const cli = run('taken', '--', 'echo', 'ran');
        await waitFor(() => cli.stderr.startsWith('redis-lock: Waiting for lock "taken".'));
        await server.client.del('taken');
        assert.include(await cli.result(), { stdout: 'ran\n', exitCode: 0 });
    });

    test('--min-hold-time keeps the lock after the command has ended', async () => {
        assert.strictEqual(await run('kept', '--min-hold-time', '600000', '--', 'true').exited, 0);
        assert.isAbove(await server.client.pttl('kept'), 30_000);
    });

    test('--max-hold-time terminates the command, and exits with 76', async () => {
        const { stderr, exitCode } = await run('capped', '--max-hold-time', '2000', '--', 'sleep', '600').result();
        assert.strictEqual(exitCode, 76);
        assert.include(stderr, 'maxHoldTime');
    });

    test('--permits limits the number of concurrent commands', async () => {
        const args = ['exports', '--permits', '2', '--try'];
        await Promise.all([startScript('cat', ...args), startScript('cat', ...args)]);
        assert.strictEqual(await run(...args, '--', 'true').exited, 75);
    });

    test('--weight takes several permits', async () => {
        const args = ['gpu', '--permits', '5', '--try', '--weight'];
        await startScript('cat', ...args, '3');
        assert.strictEqual(await run(...args, '3', '--', 'true').exited, 75);
        assert.strictEqual(await run(...args, '2', '--', 'true').exited, 0);
    });

    test('terminates the command and exits with 76 when the lock is lost', async () => {
        const script = 'trap "echo terminated; exit 3" TERM; echo trapping; while :; do sleep 0.1; done';
        const cli = await startScript(script, 'lost', ...SHORT_TTL);
        await waitFor(() => cli.stdout.includes('trapping'));
        await server.client.del('lost');
        assert.include(await cli.result(), { stdout: 'started\ntrapping\nterminated\n', exitCode: 76 });
        assert.match(cli.stderr, /^redis-lock: .*"lost"/m);
    });

    test('when it is cut off, sends SIGTERM at the renew deadline, and SIGKILL without waiting for 5 s', async () => {
        const proxy = await TcpProxy.start(server.port);
        const script = 'trap "echo terminated; sleep 4; echo overlapped; exit" TERM; echo trapping; sleep 600 & wait';
        const cli = new Cli(['run', 'cut-off', ...SHORT_TTL, '--', 'sh', '-c', script], { uri: uriOf(proxy) });
        await waitFor(() => cli.stdout.includes('trapping'));
        proxy.rejectScripts('LOADING Redis is loading the dataset in memory');
        await waitFor(() => cli.stderr.includes('could not be renewed'));
        proxy.rejectScripts(undefined);
        assert.include(await cli.result(), { stdout: 'trapping\nterminated\n', exitCode: 76 });
    });

    test('does not start the command if the lock is already lost', async () => {
        const env = { NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./loseLeaseEarly'))}` };
        const cli = new Cli(['run', 'early', '--', 'echo', 'ran'], { uri: uriOf(server), env });
        assert.include(await cli.result(), { stdout: '', exitCode: 76 });
    });

    test('terminates the command if the lock expires while the command is being started', async () => {
        const env = { NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./freezeDuringSpawn'))}` };
        const command = ['sh', '-c', 'sleep 60; echo survived'];
        const cli = new Cli(['run', 'frozen', ...SHORT_TTL, '--', ...command], { uri: uriOf(server), env });
        assert.include(await cli.result(), { stdout: '', exitCode: 76 });
    });

    test('leaves a daemon running if the command completes normally', async () => {
        const daemon = 'while kill -0 $PPID 2>/dev/null; do sleep 0.05; done; echo survived';
        const { stdout } = await run('daemon', '--', 'sh', '-c', `(${daemon}) &`).result();
        assert.strictEqual(stdout, 'survived\n');
    });

    test('works without /bin/sh, and passes on every argument after the first --', async () => {
        const env = withSystemShell('/no/such/sh');
        const cli = new Cli(['run', 'no-shell', '--', 'echo', 'a', '--', '-h', '--try'], { uri: uriOf(server), env });
        assert.deepEqual(await cli.result(), { stdout: 'a -- -h --try\n', stderr: '', exitCode: 0 });
    });

    test('forwards a signal to the command and its children', async () => {
        const cli = await startScript('sleep 1000; true', 'stopped');
        cli.kill('SIGTERM');
        assert.strictEqual(await cli.exited, 143);
        assert.strictEqual(await server.client.exists('stopped'), 0);
    });

    for (const name of ['USR1', 'USR2'] as const) {
        test(`forwards SIG${name} to the command only`, async () => {
            const worker = 'exec 3<&0; sh -c "echo working; cat; echo survived" <&3';
            const cli = await startScript(`trap "echo received" ${name}; ${worker} & wait; wait`, name);
            await waitFor(() => cli.stdout.includes('working'));
            cli.kill(`SIG${name}`);
            await waitFor(() => cli.stdout.includes('received'));
            cli.endInput('');
            assert.include(await cli.result(), { stdout: 'started\nworking\nreceived\nsurvived\n', exitCode: 0 });
        });
    }

    test('leaves the wait queue on a signal, without running the command', async () => {
        const observer = await openLock(server.settings);
        const countWaiters = async (): Promise<number> => (await observer.inspect(null, 'queue')).waiters;
        await holdElsewhere('queue');
        const cli = run('queue', '--', 'echo', 'ran');
        await waitFor(countWaiters, 1);
        cli.kill('SIGINT');
        assert.include(await cli.result(), { stdout: '', exitCode: 130 });
        assert.strictEqual(await countWaiters(), 0);
    });

    test('exits with 127 and releases the lock if the command does not exist', async () => {
        const { stderr, exitCode } = await run('missing', '--', 'no-such-command').result();
        assert.include(stderr, 'no-such-command');
        assert.strictEqual(exitCode, 127);
        assert.strictEqual(await server.client.exists('missing'), 0);
    });

    test('does not mistake a command that contains = for a variable assignment', async () => {
        assert.include(await run('missing', '--', '/data/day=1/job.sh').result(), { stdout: '', exitCode: 127 });
    });

    test('exits with 126 if the command is not executable', async () => {
        assert.include(await run('missing', '--', __filename).result(), { exitCode: 126 });
    });

    test('ignores SIGHUP without a terminal, as under nohup', async () => {
        const cli = await startScript('cat', 'nohup', ...SHORT_TTL);
        cli.kill('SIGHUP');
        await waitForRenewal('nohup');
        cli.endInput('survived');
        assert.include(await cli.result(), { stdout: 'started\nsurvived', exitCode: 0 });
    });

    suite('before it has connected', () => {
        const LONG_TIMEOUT = ['--timeout', '600000'];
        const SHORT_CONNECT_TIMEOUT = ['--set', 'options.connect_timeout=500'];
        const NOTICE = 'redis-lock: Waiting for Redis to become available, to acquire lock "job". Redis at ';

        const runAt = (uri: string, ...args: readonly string[]): Cli =>
            new Cli(['run', 'job', ...args, '--', 'echo', 'ran'], { uri });

        test('--timeout waits for a Redis that starts late, and does not blame a holder', async () => {
            const lateServer = await RedisServer.start();
            await lateServer.kill();
            const cli = runAt(uriOf(lateServer), ...LONG_TIMEOUT, ...SHORT_CONNECT_TIMEOUT);
            // The notice comes after `options.connect_timeout`, so the first attempt to connect has failed by then.
            await waitFor(() => cli.stderr.startsWith(NOTICE));
            assert.notInclude(cli.stderr, 'Waiting for lock');
            await lateServer.restart();
            assert.include(await cli.result(), { stdout: 'ran\n', exitCode: 0 });
        });

        test('the notice gives the address and the cause', async () => {
            const replica = await RedisServer.start(['--replicaof', '127.0.0.1', '1']);
            const cli = runAt(uriOf(replica), ...LONG_TIMEOUT);
            await waitFor(() => cli.stderr.endsWith('\n'));
            assert.include(cli.stderr, `${NOTICE}${replica.host}:${replica.port}`);
            assert.include(cli.stderr, 'the address must lead to the primary');
        });

        test('says that it waits for the lock once Redis has become available', async () => {
            await holdElsewhere('job');
            afterTest(() => server.client.del('job'));
            server.pause();
            const cli = runAt(uriOf(server), ...LONG_TIMEOUT, ...SHORT_CONNECT_TIMEOUT);
            await waitFor(() => cli.stderr.startsWith(NOTICE));
            server.resume();
            await waitFor(() => cli.stderr.split('\n')[1]?.startsWith('redis-lock: Waiting for lock "job".'));
        });

        test('does not report Redis as unavailable while a Redlock opens without one of its nodes', async () => {
            const silentNode = await RedisServer.start();
            silentNode.pause();
            const nodes = [server, await RedisServer.start(), silentNode];
            const config = writeConfig(
                JSON.stringify([
                    {
                        descriptor: 'pip-services:lock:redis:default:1.0',
                        connections: nodes.map((node) => ({ uri: uriOf(node) })),
                        options: { topology: 'redlock', grace_period: 0, connect_timeout: 300_000 },
                    },
                ]),
            );
            const { stdout, stderr } = await runAt('', '--config', config, ...LONG_TIMEOUT).result();
            assert.strictEqual(stdout, 'ran\n');
            assert.notInclude(stderr, NOTICE);
        });

        test('exits with 69 when --timeout elapses', async () => {
            const cli = runAt(UNREACHABLE_URI, '--timeout', '1500', ...SHORT_CONNECT_TIMEOUT);
            assert.include(await cli.result(), { stdout: '', exitCode: 69 });
            assert.match(cli.stderr, /^redis-lock: Redis at 127\.0\.0\.1:1 /m);
        });

        test('a signal ends the wait for Redis', async () => {
            const cli = runAt(UNREACHABLE_URI, ...LONG_TIMEOUT, ...SHORT_CONNECT_TIMEOUT);
            await waitFor(() => cli.stderr.startsWith(NOTICE));
            cli.kill('SIGTERM');
            assert.deepEqual(await cli.result(), {
                stdout: '',
                stderr: `${NOTICE}127.0.0.1:1 is unavailable: connect ECONNREFUSED 127.0.0.1:1\n`,
                exitCode: 143,
            });
        });

        test('does not wait for Redis without --timeout', async () => {
            const cli = runAt(UNREACHABLE_URI, ...SHORT_CONNECT_TIMEOUT);
            assert.include(await cli.result(), { stdout: '', exitCode: 69 });
        });

        test('--timeout does not retry a wrong password', async () => {
            const cli = runAt(`redis://nobody:wrong@${server.host}:${server.port}`, ...LONG_TIMEOUT);
            assert.include(await cli.result(), { stdout: '', exitCode: 69 });
            assert.include(cli.stderr, 'WRONGPASS');
        });

        test('a short --timeout leaves the whole options.connect_timeout for connecting', async () => {
            const cli = runAt(UNREACHABLE_URI, '--timeout', '1', '--set', 'options.connect_timeout=1000');
            assert.include(await cli.result(), { stdout: '', exitCode: 69 });
            // If the timeout had ended the attempt, the error would say that Redis did not reply.
            assert.include(cli.stderr, '127.0.0.1:1 is unavailable');
        });
    });

    suite('on Windows', () => {
        const env = { NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./pretendWindows'))}` };

        test('says why it does not start the command, and exits with 64', async () => {
            const cli = new Cli(['run', 'windows', '--', 'echo', 'ran'], { uri: uriOf(server), env });
            assert.include(await cli.result(), { stdout: '', exitCode: 64 });
            assert.match(cli.stderr, /^redis-lock: .*Windows, because .*lock is lost.*\n$/);
        });

        test('the other commands still work', async () => {
            const cli = new Cli(['inspect', 'windows'], { uri: uriOf(server), env });
            assert.include(await cli.result(), { stderr: '', exitCode: 0 });
        });
    });

    suite('process tree', () => {
        suiteSetup(function () {
            // macOS has a different program of the same name.
            if (!spawnSync('script', ['--version']).stdout?.includes('util-linux')) this.skip();
        });

        interface Job {
            readonly cli: Cli;
            readonly key: string;
            readonly cliPid: number;
            readonly jobPid: number;
        }

        /** Runs a shell that starts a background job. The job ignores a signal, and `timeout` gives it its own group. */
        async function startJob(options: { terminal: boolean; ignores: string; prologue?: string }): Promise<Job> {
            const { terminal, ignores, prologue = ':' } = options;
            const key = terminal ? 'job:terminal' : 'job:pipe';
            const job = `timeout 1000 env -i sh -c "trap '' ${ignores}; echo ready; exec sleep 1000"`;
            const command = ['sh', '-c', `${prologue}; ${job} & echo "pids $PPID $! "; wait`];
            const cli = new Cli(['run', key, ...SHORT_TTL, '--', ...command], { uri: uriOf(server), terminal });
            const pids = /pids (\d+) (\d+) /;
            await waitFor(() => cli.stdout.includes('ready') && pids.test(cli.stdout));
            const [, cliPid, jobPid] = pids.exec(cli.stdout) ?? [];
            return { cli, key, cliPid: Number(cliPid), jobPid: Number(jobPid) };
        }

        async function assertEndsBeforeRelease({ key, jobPid }: Job): Promise<void> {
            await waitFor(() => server.client.exists(key), 0);
            assert.isFalse(isRunning(jobPid));
        }

        /** Runs both variants concurrently, because each waits 5 s for the SIGKILL. */
        const withAndWithoutTerminal = (body: (terminal: boolean) => Promise<void>) => () =>
            Promise.all([true, false].map(body));

        test(
            'a lost lock kills processes that ignore SIGTERM',
            withAndWithoutTerminal(async (terminal) => {
                const job = await startJob({ terminal, ignores: 'TERM', prologue: "trap '' TERM" });
                await server.client.del(job.key);
                assert.strictEqual(await job.cli.exited, 76);
                assert.isFalse(isRunning(job.jobPid));
            }),
        );

        /** Runs a script in which `$WORKER` starts a process that would run for a long time. */
        async function startWorker(key: string, script: string, options: CliOptions, ttl = SHORT_TTL): Promise<Job> {
            const command = ['sh', '-c', `echo "supervisor $PPID "; ${script}`];
            const env = { WORKER: 'echo "worker $$ "; exec sleep 1000', ...options.env };
            const cli = new Cli(['run', key, ...ttl, '--', ...command], { ...options, uri: uriOf(server), env });
            const pids = /supervisor (\d+) .*worker (\d+) /s;
            await waitFor(() => pids.test(cli.stdout));
            const [, cliPid, jobPid] = pids.exec(cli.stdout) ?? [];
            const job = { cli, key, cliPid: Number(cliPid), jobPid: Number(jobPid) };
            afterTest(() => killAll([job.jobPid, job.cliPid].filter(isRunning)));
            return job;
        }

        // Only the supervisor may end these workers, so they ignore the SIGHUP of the closing terminal.
        const WORKER = 'env -i sh -c "trap \'\' HUP; $WORKER"';
        const ESCAPES = {
            'its own session': `setsid ${WORKER} & wait`,
            'no parent': `(${WORKER} &); exec sleep 1000`,
            'no parent, in another session': `setsid sh -c '(env -i sh -c "$WORKER" &); sleep 1000' & wait`,
        };
        for (const [description, script] of Object.entries(ESCAPES)) {
            test(
                `a lost lock ends a descendant with its own environment and ${description}`,
                withAndWithoutTerminal(async (terminal) => {
                    const job = await startWorker(`escape:${terminal}`, script, { terminal });
                    await server.client.del(job.key);
                    await waitFor(() => isRunning(job.cliPid), false);
                    assert.isFalse(isRunning(job.jobPid));
                }),
            );
        }

        test('a lost lock ends a daemon that only its environment links to the command', async () => {
            const job = await startWorker('marked', '(setsid sh -c "$WORKER" &); exec sleep 1000', {});
            await server.client.del(job.key);
            await waitFor(() => isRunning(job.cliPid), false);
            assert.isFalse(isRunning(job.jobPid));
        });

        test("spares a service to which a process manager has copied the command's environment", async () => {
            // Like the daemon of pm2, the manager is older than the command. Its service has a child, and an orphan.
            const service = `(sleep 60 >&- &); sh -c 'echo \\$\\$; exec cat'; true`;
            const manager = spawn('sh', ['-c', `read variable; env "$variable" setsid -w sh -c "${service}"; true`]);
            afterTest(() => manager.stdin.end());
            const cli = await startScript('env | grep REDIS_LOCK_RUN; exec sleep 1000', 'manager');
            await waitFor(() => /=\d+\n/.test(cli.stdout));
            manager.stdin.write(`${cli.stdout.split('\n')[1]}\n`);
            const servicePid = Number(await once(manager.stdout, 'data'));
            cli.kill('SIGTERM');
            await cli.exited;
            assert.isTrue(isRunning(servicePid));
        });

        test("SIGKILL for run also kills the command's process group", async () => {
            const job = await startWorker('killed', 'sh -c "$WORKER"; true', {});
            // The command can be running before its watchdog has been told of it. A renewal comes later.
            await waitForRenewal(job.key);
            job.cli.kill('SIGKILL');
            await waitFor(() => isRunning(job.jobPid), false);
        });

        for (const shell of ['dash', 'bash', 'busybox']) {
            suite(`with ${shell} as /bin/sh, SIGKILL for run`, () => {
                suiteSetup(function () {
                    if (spawnSync(shell, ['-c', ':'], { argv0: 'sh', env: {} }).status !== 0) this.skip();
                });

                /** Also returns the pid of the script, which is the id of its session. */
                async function startSession(
                    key: string,
                    script: string,
                    worker: string,
                ): Promise<Job & { leader: number }> {
                    const env = { ...withSystemShell(shell), NODE: process.execPath, WORKER: worker };
                    const job = await startWorker(`${key}:${shell}`, `echo "leader $$ "; ${script}`, { env });
                    const leader = Number(/leader (\d+) /.exec(job.cli.stdout)?.[1]);
                    afterTest(() => killAll(runningInSession(leader)));
                    return { ...job, leader };
                }

                async function assertDiesWithRun(cli: Cli, leader: number): Promise<void> {
                    assert.isNotEmpty(runningInSession(leader));
                    cli.kill('SIGKILL');
                    await waitFor(() => runningInSession(leader).length, 0);
                }

                test('kills a worker under timeout, after SIGTERM has ended its script', async () => {
                    const worker = `trap '' TERM; echo "worker $$ "; exec sleep 1000`;
                    const { cli, leader } = await startSession(
                        'timeout',
                        'timeout 1h sh -c "$WORKER"; echo end',
                        worker,
                    );
                    cli.kill('SIGTERM');
                    await waitFor(() => stateOf(leader), '');
                    await assertDiesWithRun(cli, leader);
                });

                test('kills a worker whose name has spaces, parentheses and a newline', async () => {
                    // The worker is alone in its group, so no other process leads the watchdog to it.
                    const script = `bash -c 'set -m; "$NODE" -e "$WORKER" & wait'`;
                    const worker = `process.title = 'a) b\\n(c) d'; console.log('worker %s ', String(process.pid)); setInterval(() => {}, 1000)`;
                    const { cli, key, leader } = await startSession('named', script, worker);
                    await waitForRenewal(key);
                    await assertDiesWithRun(cli, leader);
                });

                test('does not let the last step of a pipeline take its truncated input for complete', async () => {
                    const script = 'sleep 1000 | timeout 1h bash -c "$WORKER"';
                    const worker = 'echo "worker $$ "; read; echo committed';
                    const { cli, key, leader } = await startSession('pipeline', script, worker);
                    await waitForRenewal(key);
                    await assertDiesWithRun(cli, leader);
                    assert.notInclude((await cli.result()).stdout, 'committed');
                });

                test('kills the process groups that a worker starts meanwhile', async () => {
                    // Node.js closes the input of a child that has died, so the worker starts forking when run dies.
                    // The older processes delay the watchdog's search on its way to the worker.
                    const script = 'for i in $(seq 100); do sleep 1000 & done; timeout 1h bash -c "$WORKER"; echo end';
                    const worker = 'set -m; echo "worker $$ "; read; for i in {1..100}; do sleep 1000 & done';
                    const { cli, key, leader } = await startSession('forking', script, worker);
                    await waitForRenewal(key);
                    await assertDiesWithRun(cli, leader);
                });
            });
        }

        test('SIGKILL after SIGTERM also kills the command of a nested run', async () => {
            const worker = `trap "echo ignored" TERM; echo "worker $$ "; while :; do sleep 0.1; done`;
            const env = { NODE: process.execPath, BINARY, WORKER: worker };
            const job = await startWorker('outer', '"$NODE" "$BINARY" run inner -- sh -c "$WORKER" 2>&-', { env });
            job.cli.kill('SIGTERM');
            await waitFor(() => job.cli.stdout.includes('ignored'));
            job.cli.kill('SIGKILL');
            await waitFor(() => isRunning(job.jobPid), false);
        });

        test(
            'a script gets SIGTERM before its child, and so runs its trap instead of its next step',
            withAndWithoutTerminal(async (terminal) => {
                const env = { NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./listChildrenFirst'))}` };
                const script = `trap 'echo trapped; exit' TERM; timeout 1h sh -c "$WORKER"; echo continued`;
                const { cli, cliPid } = await startWorker(`order:${terminal}`, script, { terminal, env });
                process.kill(cliPid, 'SIGTERM');
                assert.deepEqual((await cli.result()).stdout.match(/trapped|continued/g), ['trapped']);
            }),
        );

        suite('after SIGTERM has ended the shell of a worker', () => {
            /** The worker reports each SIGTERM, and ends when it reads a line. */
            async function startDraining(key: string, terminal: boolean): Promise<Job> {
                const worker = `trap "echo draining" TERM; echo "worker $$ "; until read line; do :; done; echo drained`;
                const job = await startWorker(key, 'sh -c "$WORKER"; true', { terminal, env: { WORKER: worker } });
                process.kill(job.cliPid, 'SIGTERM');
                await waitFor(() => job.cli.stdout.includes('draining'));
                await waitForRenewal(key);
                return job;
            }

            test(
                'the worker gets no second signal, and keeps the lock until it ends',
                withAndWithoutTerminal(async (terminal) => {
                    const job = await startDraining(`draining:${terminal}`, terminal);
                    await waitForRenewal(job.key);
                    job.cli.write('\n');
                    await assertEndsBeforeRelease(job);
                    assert.strictEqual(await job.cli.exited, 143);
                    assert.deepEqual(job.cli.stdout.match(/drain\w+/g), ['draining', 'drained']);
                }),
            );

            test('a lost lock still terminates the worker', async () => {
                const job = await startDraining('draining:lost', false);
                await server.client.del(job.key);
                await waitFor(() => job.cli.stdout.match(/draining/g)?.length, 2);
                job.cli.write('\n');
                assert.strictEqual(await job.cli.exited, 76);
            });

            test('Ctrl-C still terminates the worker', async () => {
                const env = {
                    WORKER: `trap '' INT; trap 'trap - TERM; echo draining' TERM; echo "worker $$ "; until read line; do :; done`,
                };
                const job = await startWorker('draining:int', 'sh -c "$WORKER"; true', { terminal: true, env });
                process.kill(job.cliPid, 'SIGTERM');
                await waitFor(() => job.cli.stdout.includes('draining'));
                job.cli.write('\x03');
                await assertEndsBeforeRelease(job);
            });

            test('a child that the worker is just forking gets the signal too', async () => {
                const fork = `until [ -s "$FORK_FILE" ]; do sleep 0.01; done; sh -c ': > "$FORK_FILE"; exec sleep 60' &`;
                const env = {
                    WORKER: `trap 'wait; exit' TERM; echo "worker $$ "; ${fork} wait`,
                    FORK_FILE: writeConfig(''),
                    NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./forkBeforeSignal'))}`,
                };
                const job = await startWorker('draining:forking', 'sh -c "$WORKER"; true', { env });
                job.cli.kill('SIGTERM');
                await waitFor(() => isRunning(job.jobPid), false);
            });

            test('a worker that was stopped ends too', async () => {
                const job = await startWorker('draining:stopped', 'sh -c "$WORKER"; true', {});
                process.kill(job.jobPid, 'SIGSTOP');
                await waitFor(() => stateOf(job.jobPid), 'T');
                job.cli.kill('SIGTERM');
                await assertEndsBeforeRelease(job);
            });

            test('a process that has missed the signal gets it only once the worker has ended', async () => {
                const parent = `trap '(sh -c "$LATE" &); read line; exit' TERM; echo "worker $$ "; read line`;
                const env = { WORKER: parent, LATE: 'echo "late $$ "; exec sleep 1000' };
                const job = await startWorker('draining:late', 'sh -c "$WORKER"; true', { env });
                job.cli.kill('SIGTERM');
                await waitFor(() => /late \d+ /.test(job.cli.stdout));
                const latePid = Number(/late (\d+) /.exec(job.cli.stdout)?.[1]);
                afterTest(() => isRunning(latePid) && process.kill(latePid));
                await waitForRenewal(job.key);
                assert.isTrue(isRunning(latePid));
                job.cli.write('\n');
                await assertEndsBeforeRelease({ ...job, jobPid: latePid });
            });
        });

        test('a lost lock ends the worker of a daemon whose own environment is unreadable', async () => {
            // Setting a process title overwrites the environment in /proc, but the daemon still passes it on.
            const daemon = `export $1; sh -c 'echo "worker $$ "; exec sleep 1000'; true`;
            const script = 'setsid -f env -i sh -c "$DAEMON" sh "$(env | grep ^REDIS_LOCK_RUN_)"; read line';
            const job = await startWorker('retitled', script, { env: { DAEMON: daemon } });
            await server.client.del(job.key);
            await waitFor(() => isRunning(job.jobPid), false);
        });

        test('a lost lock spares the rest of the pipeline', async () => {
            const launcher = 'set -m; "$@" | { head -n 2; sh -c "echo reading; cat" && echo spared; }';
            const job = await startWorker('pipeline', 'sh -c "$WORKER"', { terminal: true, launcher });
            await waitFor(() => job.cli.stdout.includes('reading'));
            await server.client.del(job.key);
            assert.include((await job.cli.result()).stdout, 'spared');
        });

        test('Ctrl-C also ends processes that ignore SIGINT', async () => {
            const job = await startJob({ terminal: true, ignores: 'INT' });
            job.cli.endInput('\x03');
            await assertEndsBeforeRelease(job);
            assert.strictEqual(await job.cli.exited, 130);
        });

        suite('job control', () => {
            /** A shell with job control, which brings the stopped job to the foreground when a line is typed. */
            const inShell = (job: string): CliOptions => ({
                terminal: true,
                launcher: `set -m; ${job}; read; fg; echo "status $?"`,
            });
            // The pipe keeps nohup from writing the output to a file.
            const UNDER_NOHUP = inShell('nohup "$@" 2>&1 | cat');
            const LONG_TTL = ['--ttl', '600000'];
            const SCRIPT = 'timeout 1000 sh -c "$WORKER"; true';

            async function waitUntilStopped({ cliPid, jobPid }: Job): Promise<void> {
                await waitFor(() => stateOf(cliPid) + stateOf(jobPid), 'TT');
            }

            for (const [description, options] of Object.entries({ nohup: UNDER_NOHUP, plain: inShell('"$@"') })) {
                test(`Ctrl-Z stops every descendant, and fg continues them (${description})`, async () => {
                    const job = await startWorker(`suspended:${description}`, SCRIPT, options, LONG_TTL);
                    job.cli.write('\x1a');
                    await waitUntilStopped(job);
                    job.cli.write('\n');
                    await waitFor(() => stateOf(job.jobPid), 'S');
                });
            }

            test('a background job that reads from the terminal stops with every descendant', async () => {
                const script = 'setsid sh -c "$WORKER" | { read line; echo "$line "; read answer < /dev/tty; }';
                await waitUntilStopped(await startWorker('background', script, inShell('"$@" & :'), LONG_TTL));
            });

            test('fg terminates a command whose lock has expired meanwhile', async () => {
                const options = inShell('set -o pipefail; nohup "$@" 2>&1 | cat');
                const job = await startWorker('expired', `trap "echo terminated" TERM; ${SCRIPT}`, options);
                job.cli.write('\x1a');
                await waitUntilStopped(job);
                await waitFor(() => server.client.exists(job.key), 0);
                job.cli.write('\n');
                assert.match((await job.cli.result()).stdout, /terminated.*status 76/s);
                assert.isFalse(isRunning(job.jobPid));
            });
        });

        suite('with a process of another user', () => {
            const WITHOUT_CAP_KILL = 'setpriv --bounding-set -kill --inh-caps -kill';
            const AS_NOBODY = 'setpriv --reuid 65534';
            const OPTIONS = { terminal: true, launcher: `set -m; ${WITHOUT_CAP_KILL} "$@"; read` };

            suiteSetup(function () {
                // Only root can arrange this.
                if (spawnSync('sh', ['-c', `${WITHOUT_CAP_KILL} ${AS_NOBODY} true`]).status !== 0) this.skip();
            });

            /** Two renewals, because the first may have been sent before the signal was handled. */
            async function assertHeldUntilExit({ cli, key, jobPid }: Job): Promise<void> {
                await waitForRenewal(key);
                await waitForRenewal(key);
                process.kill(jobPid, 'SIGKILL');
                await waitFor(() => server.client.exists(key), 0);
                cli.endInput('\n');
            }

            test('no signal ends the supervision of the command, or stops the renewal', async () => {
                const job = await startWorker('foreign:command', `exec ${AS_NOBODY} sh -c "$WORKER"`, OPTIONS);
                for (const name of ['USR1', 'USR2', 'HUP', 'INT', 'QUIT', 'TERM', 'TSTP']) {
                    process.kill(job.cliPid, `SIG${name}`);
                }
                await assertHeldUntilExit(job);
            });

            test('after SIGTERM, the lock is held until the descendant exits', async () => {
                const job = await startWorker('foreign:child', `${AS_NOBODY} sh -c "$WORKER" & wait`, OPTIONS);
                process.kill(job.cliPid, 'SIGTERM');
                await assertHeldUntilExit(job);
            });
        });

        test('closing the terminal ends the command', async () => {
            const job = await startJob({ terminal: true, ignores: 'HUP' });
            job.cli.kill('SIGKILL');
            await assertEndsBeforeRelease(job);
        });

        for (const preload of ['', 'NODE_OPTIONS="--import node:process"']) {
            test(
                `a run that waits does not make the streams of the holder non-blocking ${preload}`.trim(),
                async () => {
                    const script = `exec 3<&0; ${preload} "$@" run shared -- true <&3 & read line; grep -h ^flags /proc/$$/fdinfo/[012]`;
                    const cli = run('shared', '--', 'sh', '-c', script, 'sh', process.execPath, BINARY);
                    await waitFor(() => cli.stderr.includes('Waiting for lock'));
                    cli.endInput('\n');
                    const flags = (await cli.result()).stdout.match(/\d+/g) ?? [];
                    assert.deepEqual(
                        flags.map((octal) => Number.parseInt(octal, 8) & constants.O_NONBLOCK),
                        [0, 0, 0],
                    );
                },
            );
        }

        test('does not undo a change of the terminal mode when it exits', async () => {
            const launcher = '"$@" & read; stty -echo; kill $!; wait; stty -a';
            const { cli } = await startWorker('mode', 'sh -c "$WORKER"', { terminal: true, launcher });
            cli.write('\n');
            assert.match((await cli.result()).stdout, /\s-echo\s/);
        });

        test("exits with the command's code after the terminal has closed", async () => {
            const env = { STATUS_FILE: writeConfig('') };
            // In its own session, run gets no SIGHUP, like a background job that its shell has left behind.
            const launcher = `trap '' HUP; setsid "$@"; echo $? > "$STATUS_FILE"`;
            const args = ['run', 'hangup', '--', 'sh', '-c', 'echo started; cat; exit 7'];
            const cli = new Cli(args, { uri: uriOf(server), terminal: true, launcher, env });
            await waitFor(() => cli.stdout.includes('started'));
            cli.kill('SIGKILL');
            await waitFor(() => readFileSync(env.STATUS_FILE, 'utf8'));
            assert.strictEqual(readFileSync(env.STATUS_FILE, 'utf8'), '7\n');
        });

        test('the command can prompt on the terminal', async () => {
            const command = ['sh', '-c', 'read answer < /dev/tty; echo "it was $answer"'];
            const cli = new Cli(['run', 'prompt', '--', ...command], { uri: uriOf(server), terminal: true });
            cli.endInput('secret\n');
            assert.strictEqual(await cli.exited, 0);
            assert.include(cli.stdout, 'it was secret');
        });
    });
});

/** Returns the environment variables that make the CLI start another program in place of `/bin/sh`. */
function withSystemShell(shell: string): NodeJS.ProcessEnv {
    return { SYSTEM_SHELL: shell, NODE_OPTIONS: `--require ${JSON.stringify(require.resolve('./replaceShell'))}` };
}

/** A zombie (state Z) has exited and does not count. */
function isRunning(pid: number): boolean {
    return !['', 'Z'].includes(stateOf(pid));
}

/** Returns the pids of a session, without its zombies. */
function runningInSession(leader: number): number[] {
    const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
    return pids.filter((pid) => readStat(pid)?.session === leader && isRunning(pid));
}

/** The state of a process, such as S for sleeping and T for stopped. Empty if there is no such process. */
function stateOf(pid: number): string {
    return readStat(pid)?.state ?? '';
}

/** Reads /proc, because a minimal system has no `ps`. Returns undefined if there is no such process. */
function readStat(pid: number): { state: string; session: number } | undefined {
    try {
        const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
        // These fields follow the name of the process, which is in parentheses and may itself contain some.
        const [state = '', _parent, _group, session] = stat.slice(stat.lastIndexOf(') ') + 2).split(' ');
        return { state, session: Number(session) };
    } catch {
        return undefined;
    }
}

/** Uses the shell's builtin, because a minimal system has no `kill`, and `process.kill` throws if a process has exited. */
function killAll(pids: readonly number[]): void {
    spawnSync('sh', ['-c', `kill -KILL ${pids.join(' ')}`]);
}
