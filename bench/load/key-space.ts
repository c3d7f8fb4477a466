import { SYSTEM_CLOCK } from '../../src/base/clock.ts';
import { SeededRandom } from '../../testbed/random.ts';
import type { PeerClient, RunningPeer, SummingPeer } from '../peers/peer.ts';
import type { Load } from './alternate.ts';
import { closedLoop } from './closed-loop.ts';
import { type LoadTime, type Measured, perCommand, type Worker } from './measured.ts';
import { type Totals, WrongSum } from './sums.ts';

export const CLIENTS = 64;
/** The number of commands that a pipelining client sends before it waits for the replies. */
export const PIPELINE = 16;

/** A number of counters, or a new counter for each increment. */
export type KeySpaceSize = number | 'new';

/** redis-benchmark replaces `__rand_int__` with this many digits. */
const DIGITS = 12;
/** Multiplying by an odd number permutes the 32-bit integers. This one scatters neighbors (Knuth, TAOCP 6.4). */
const SCATTER = 2_654_435_761;
/** How often, and how many milliseconds apart, a sum that is too low is read again. */
const [SUM_ATTEMPTS, SUM_PAUSE_MS] = [10, 500];

/** One client's connection. */
export interface Sender {
  /** Resolves to `recorded` if the response was a 202. */
  send(names: readonly string[]): Promise<unknown>;
  close(): unknown;
}

/** Adds 1 to each counter, in one pipeline if the client can. */
function senderOf(client: PeerClient): Sender {
  const inTurn = async (names: readonly string[]) => {
    for (const name of names) await client.add(name, 1);
  };
  return { send: client.addEach ?? inTurn, close: () => client.close() };
}

let made = 0;

/**
 * Counters with a common prefix, which several loads can share. Only their overall sum is tracked, so millions of them
 * cost the load generator no memory.
 */
export class KeySpace implements Totals {
  /** What the names of all key spaces start with. */
  static readonly PREFIX = 'k';
  readonly prefix: string;
  readonly counters: KeySpaceSize;
  #acknowledged = 0;
  #unknown = 0;
  #recorded = 0;
  #created = 0;

  constructor(counters: KeySpaceSize) {
    made += 1;
    this.prefix = `${KeySpace.PREFIX}${made}:`;
    this.counters = counters;
  }

  get size(): number {
    return this.counters === 'new' ? this.#acknowledged : this.counters;
  }

  get total(): bigint {
    return BigInt(this.#acknowledged);
  }

  get recorded(): number {
    return this.#recorded;
  }

  name(index: number): string {
    return `${this.prefix}${String(index).padStart(DIGITS, '0')}`;
  }

  /** A name that has not been used. Names come in no particular order, like addresses or API keys. */
  newName(): string {
    return this.name(Math.imul(this.#created++, SCATTER) >>> 0);
  }

  pick(random: SeededRandom): string {
    return this.counters === 'new' ? this.newName() : this.name(random.below(this.counters));
  }

  /** Records increments by 1. Each of the `unknown` ones may have been applied. */
  acknowledge(count: number, unknown = 0): void {
    this.#unknown += unknown;
    this.#acknowledged += count;
  }

  /** Adds 1 to each of the counters. */
  async add({ send }: Sender, names: readonly string[]): Promise<void> {
    if ((await send(names)) === 'recorded') this.#recorded += names.length;
    this.acknowledge(names.length);
  }

  /** Increments each counter once, in the order of their names. */
  async fill(running: Pick<RunningPeer, 'connect'>): Promise<void> {
    const { counters } = this;
    if (counters === 'new') return;
    let next = 0;
    const write = async (_: unknown, index: number) => {
      const client = senderOf(await running.connect(index));
      while (next < counters) {
        const length = Math.min(PIPELINE, counters - next);
        await this.add(
          client,
          Array.from({ length }, () => this.name(next++)),
        );
      }
      await client.close();
    };
    await Promise.all(Array.from({ length: CLIENTS }, write));
  }

  /** Throws unless the counters add up to the acknowledged increments. A replica gets a few seconds to learn them. */
  async verify(server: Pick<SummingPeer, 'sum'>, clock = SYSTEM_CLOCK): Promise<void> {
    let sum = await server.sum(this.prefix);
    for (let attempt = 1; attempt < SUM_ATTEMPTS && (sum === null || sum < this.total); attempt += 1) {
      await clock.pause(SUM_PAUSE_MS);
      sum = await server.sum(this.prefix);
    }
    if (sum !== null && sum >= this.total && sum <= this.total + BigInt(this.#unknown)) return;
    throw new WrongSum(
      `the sum of ${this.prefix}* is ${sum ?? 'unavailable'}, but ${this.total} were acknowledged`,
    );
  }
}

export function formatCounters(counters: KeySpaceSize): string {
  if (counters === 'new') return 'new counters';
  return counters === 1 ? 'one counter' : `${counters.toLocaleString('en')} counters`;
}

/** What a client sends at once. */
export interface Shape {
  /** The number of counters, if not 1. Each counts as an operation, as the commands of a pipeline do. */
  readonly size?: number;
  /** Makes the counters differ from each other, and count as one operation together. */
  readonly isOneRequest?: true;
  /** Set if it leaves the counters unchanged. */
  readonly isRead?: true;
}

interface Options extends Shape {
  readonly keys: KeySpace;
  readonly seed: number;
  readonly clients?: number;
}

/** Clients that use counters picked uniformly at random, each with one request or pipeline in flight. */
export class KeySpaceLoad implements Load {
  readonly workers: readonly Worker[];
  readonly #senders: readonly Sender[];
  readonly #operations: number;

  private constructor({ keys, seed, size = 1, isOneRequest, isRead }: Options, senders: readonly Sender[]) {
    this.#senders = senders;
    this.#operations = isOneRequest ? 1 : size;
    this.workers = senders.map((sender, index) => {
      const random = new SeededRandom(seed * 1_000 + index);
      return () => {
        const names: string[] = [];
        if (isOneRequest && keys.counters !== 'new')
          for (let at = random.below(keys.size); names.length < size; at += 1)
            names.push(keys.name(at % keys.size));
        while (names.length < size) names.push(keys.pick(random));
        return isRead ? sender.send(names) : keys.add(sender, names);
      };
    });
  }

  static async open(options: Options, connect: (index: number) => Promise<Sender>): Promise<KeySpaceLoad> {
    const connecting = Array.from({ length: options.clients ?? CLIENTS }, (_, index) => connect(index));
    return new KeySpaceLoad(options, await Promise.all(connecting));
  }

  async measure(time: LoadTime): Promise<Measured> {
    return perCommand(await closedLoop(this.workers, time), this.#operations);
  }

  async close(): Promise<void> {
    await Promise.all(this.#senders.map((sender) => sender.close()));
  }
}

/** Plain increments of any database: our own counterpart of redis-benchmark. */
export function increments(running: Pick<RunningPeer, 'connect'>, options: Options): Promise<KeySpaceLoad> {
  return KeySpaceLoad.open(options, async (index) => senderOf(await running.connect(index)));
}
