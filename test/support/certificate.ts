import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { provideOpenssl } from './redisBinary';

/** Writes a self-signed certificate that has DNS names but no IP address, as those of managed services do. */
export function createCertificate(directory: string, name: string): [certificateFile: string, keyFile: string] {
    const files = [join(directory, `${name}.crt`), join(directory, `${name}.key`)] as const;
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes', '-keyout', files[1]];
    const names = ['-subj', `/CN=${name}`, '-addext', 'subjectAltName=DNS:localhost,DNS:redis.example'];
    provideOpenssl();
    execFileSync('openssl', ['req', '-x509', '-days', '2', ...key, ...names, '-out', files[0]], { stdio: 'pipe' });
    return [...files];
}
