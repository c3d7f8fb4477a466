/** Puts servers on loopback at a distance from each other. It needs neither root nor the kernel's netem. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { freePorts } from '../../testbed/cluster/processes.ts';

/** TCP proxies that delay each direction by half a round trip. They run in the load generator, so they suit only moderate rates. */
export class Distance {
  readonly #oneWay: number;
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();

  /** @param roundTrip In milliseconds. */
  constructor(roundTrip: number) {
    this.#oneWay = roundTrip / 2;
  }

  /** Returns a port on 127.0.0.1 that leads to `port`. */
  async to(port: number): Promise<number> {
    const [own = 0] = await freePorts(1);
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (near) => {
      const far = connect({ host: '127.0.0.1', port, noDelay: true, allowHalfOpen: true });
      this.#forward(near, far);
      this.#forward(far, near);
    });
    this.#servers.push(server);
    await once(server.listen(own, '127.0.0.1'), 'listening');
    return own;
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Timers of the same length fire in the order in which they were set, so the bytes keep theirs. */
  #forward(from: Socket, to: Socket): void {
    const later = (act: () => void) => setTimeout(act, this.#oneWay);
    this.#sockets.add(from);
    from.on('data', (chunk) => later(() => to.write(chunk)));
    from.on('end', () => later(() => to.end()));
    from.on('error', () => later(() => to.destroy()));
    from.on('close', () => this.#sockets.delete(from));
  }
}
