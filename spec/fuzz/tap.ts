import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** The limit per connection. */
const RECORDED_BYTES = 16_384;

/** A TCP proxy in front of a node that records what clients and peers send. */
export class Tap {
  /** One recording per connection, in order of arrival. */
  readonly recordings: Buffer[] = [];
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true });

  static async before(port: number): Promise<Tap> {
    const tap = new Tap();
    tap.#server.on('connection', (caller) => tap.#pass(caller, port));
    await once(tap.#server.listen(0, '127.0.0.1'), 'listening');
    return tap;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #pass(caller: Socket, port: number): void {
    const node = connect({ host: '127.0.0.1', port, noDelay: true });
    let recorded = Buffer.alloc(0);
    const index = this.recordings.push(recorded) - 1;
    caller.on('data', (bytes: Buffer) => {
      if (recorded.length >= RECORDED_BYTES) return;
      recorded = Buffer.concat([recorded, bytes]);
      this.recordings[index] = recorded;
    });
    for (const [from, to] of [
      [caller, node],
      [node, caller],
    ] as const) {
      this.#sockets.add(from);
      from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from));
      from.pipe(to);
    }
  }
}
