/** HTTP load as a gateway sends it: in an open loop, from a bounded pool that closes a connection when its request times out. */
import { connect, type Socket } from 'node:net';
import { preciseMetronome } from './metronome.ts';

const MAX_CONNECTIONS = 3_000;
export const TIMEOUT_MS = 250;
/** A generator that is short of CPU would otherwise build a queue of its own, and every response would look late. */
const MAX_LAG_MS = 50;
const TURN_MS = 2;

/**
 * What became of the requests. `late` ones timed out or lost their connection, `unsent` ones found none, and the generator was too
 * far behind to send the `skipped` ones.
 */
export class Tally {
  ok = 0;
  shed = 0;
  other = 0;
  late = 0;
  unsent = 0;
  skipped = 0;

  get offered(): number {
    return this.ok + this.shed + this.other + this.late + this.unsent + this.skipped;
  }
}

interface Pending {
  readonly due: number;
  readonly sent: number;
  readonly tally: Tally;
}

/** Each read is parsed before the next one starts, so all connections share a buffer. */
const buffer = Buffer.alloc(65_536);
const STATUS_AT = 'HTTP/1.1 '.length;

export class GatewayPool {
  readonly #ports: readonly number[];
  readonly #next: () => string;
  /** For each port. */
  readonly #idle: Socket[][];
  /** Oldest first. */
  readonly #busy = new Map<Socket, Pending>();
  readonly #due: Omit<Pending, 'sent'>[] = [];
  #turn = 0;
  readonly #timer = setInterval(() => this.#expire(), 10);

  /** `next` returns an encoded request. Its response must be small enough to arrive in one piece. */
  constructor(ports: readonly number[], next: () => string) {
    this.#ports = ports;
    this.#next = next;
    this.#idle = ports.map(() => []);
  }

  /** Sends `rate` requests per second to the ports in turn. Each counts in the tally for the time at which it was due, in seconds. */
  async offer(seconds: number, rate: number, tallyOf: (second: number) => Tally): Promise<void> {
    let start: number | undefined;
    await preciseMetronome.beat(rate, seconds, (due) => {
      start ??= due;
      if (this.#due.push({ due, tally: tallyOf((due - start) / 1_000) }) === 1) setImmediate(this.#sendDue);
    });
  }

  /** A request on a new connection leaves only in a later turn, so a long turn would hold it back until it times out. */
  readonly #sendDue = (): void => {
    const end = performance.now() + TURN_MS;
    let count = 0;
    for (const { due, tally } of this.#due) {
      const sent = performance.now();
      if (sent > end) break;
      if (sent - due > MAX_LAG_MS) tally.skipped += 1;
      else this.#send({ due, sent, tally });
      count += 1;
    }
    this.#due.splice(0, count);
    if (this.#due.length > 0) setImmediate(this.#sendDue);
  };

  get isIdle(): boolean {
    return this.#busy.size + this.#due.length === 0;
  }

  close(): void {
    clearInterval(this.#timer);
    for (const socket of [...this.#idle.flat(), ...this.#busy.keys()]) socket.destroy();
  }

  #send(pending: Pending): void {
    const at = this.#turn++ % this.#ports.length;
    const socket = this.#idle[at]?.pop() ?? this.#open(at);
    if (socket === null) pending.tally.unsent += 1;
    else {
      this.#busy.set(socket, pending);
      socket.write(this.#next(), 'latin1');
    }
  }

  #open(at: number): Socket | null {
    if (this.#busy.size >= MAX_CONNECTIONS) return null;
    const size = this.#idle.reduce((sum, { length }) => sum + length, this.#busy.size);
    if (size >= MAX_CONNECTIONS)
      this.#idle
        .find(({ length }) => length > 0)
        ?.shift()
        ?.destroy();
    const idle = this.#idle[at] as Socket[];
    const callback = () => {
      const pending = this.#busy.get(socket);
      if (pending === undefined) return true;
      this.#busy.delete(socket);
      const status = buffer.toString('latin1', STATUS_AT, STATUS_AT + 3);
      const result = status === '200' ? 'ok' : status === '503' ? 'shed' : 'other';
      pending.tally[performance.now() - pending.due > TIMEOUT_MS ? 'late' : result] += 1;
      idle.push(socket);
      return true;
    };
    const socket: Socket = connect({
      host: '127.0.0.1',
      port: this.#ports[at] as number,
      noDelay: true,
      onread: { buffer, callback },
    });
    return socket
      .on('error', () => {})
      .on('close', () => {
        if (idle.includes(socket)) idle.splice(idle.indexOf(socket), 1);
      });
  }

  #expire(): void {
    const latest = performance.now() - TIMEOUT_MS;
    for (const [socket, { sent, tally }] of this.#busy) {
      if (sent > latest) break;
      this.#busy.delete(socket);
      tally.late += 1;
      socket.destroy();
    }
  }
}
