import { provideOpenssl, redisBinary } from './redisBinary';

/**
 * Locates or installs Redis and OpenSSL once for all workers, outside any test timeout. In a run without this setup,
 * such as that of a single file, the first test that needs a program obtains it.
 */
export function mochaGlobalSetup(): void {
    redisBinary();
    provideOpenssl();
}
