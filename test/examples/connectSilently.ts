import { once } from 'node:events';
import { connect } from 'node:net';
import { afterTest } from '../support/hooks';

/** Opens a connection that sends nothing, as a browser's preconnect does, and waits until the server has accepted it. */
export async function connectSilently(url: string): Promise<void> {
    const { hostname, port } = new URL(url);
    const socket = connect(Number(port), hostname).on('error', () => undefined);
    afterTest(() => socket.destroy());
    await once(socket, 'connect');
    // A server accepts connections in the order of their arrival.
    await (await fetch(url)).text();
}
