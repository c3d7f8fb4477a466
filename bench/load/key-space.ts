import { setTimeout as pause } from 'node:timers/promises';
import { SeededRandom } from '../../spec/history/random.ts';
import type { PeerClient, RunningPeer, SummingPeer } from '../peers/peer.ts';
import type { ExternalLoad } from './alternate.ts';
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

let made = 0;

/**
 * Counters with a common prefix, which several loads can share. Only their overall sum is tracked, so millions of them
 * cost the load generator no memory.
 */
export class KeySpace implements Totals {
  readonly prefix: string;
  readonly counters: KeySpaceSize;
  #acknowledged = 0;
  #unknown = 0;
  #recorded = 0;
  #created = 0;

  constructor(counters: KeySpaceSize) {
    made += 1;
    this.prefix = `k${made}:`;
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

  /** Records increments by 1 that were sent without `add`. Each of the `unknown` ones may have been applied. */
  acknowledge(count: number, unknown = 0): void {
    this.#unknown += unknown;
    this.#acknowledged += count;
  }

  /** Adds 1 to each counter, in one pipeline if the client can. */
  async add(client: PeerClient, names: readonly string[]): Promise<void> {
    if (client.addEach !== undefined) await client.addEach(names);
    else for (const name of names) if ((await client.add(name, 1)) === 'recorded') this.#recorded += 1;
    this.acknowledge(names.length);
  }

  /** Increments each counter once, in the order of their names. */
  async fill(running: Pick<RunningPeer, 'connect'>): Promise<void> {
    const { counters } = this;
    if (counters === 'new') return;
    let next = 0;
    const write = async (client: PeerClient) => {
      while (next < counters) {
        const length = Math.min(PIPELINE, counters - next);
        await this.add(
          client,
          Array.from({ length }, () => this.name(next++)),
        );
      }
      await client.close();
    };
    await Promise.all((await connectAll(running)).map(write));
  }

  /** Throws unless the counters add up to the acknowledged increments. A replica gets a few seconds to learn them. */
  async verify(server: Pick<SummingPeer, 'sum'>): Promise<void> {
    let sum = await server.sum(this.prefix);
    for (let attempt = 1; attempt < SUM_ATTEMPTS && (sum === null || sum < this.total); attempt += 1) {
      await pause(SUM_PAUSE_MS);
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

function connectAll(running: Pick<RunningPeer, 'connect'>): Promise<PeerClient[]> {
  return Promise.all(Array.from({ length: CLIENTS }, (_, index) => running.connect(index)));
}

export interface KeySpaceLoadOptions {
  readonly name: string;
  readonly running: RunningPeer;
  readonly keys: KeySpace;
  /** 1 for unpipelined load. */
  readonly pipeline: number;
  readonly seed: number;
}

/** Our own clients' counterpart of redis-benchmark: increments of counters that are picked uniformly at random. */
export class KeySpaceLoad implements ExternalLoad {
  readonly name: string;
  readonly pids: readonly number[];
  /** Each call sends one pipeline. */
  readonly workers: readonly Worker[];
  readonly #clients: readonly PeerClient[];
  readonly #pipeline: number;

  private constructor(
    { name, running, keys, pipeline, seed }: KeySpaceLoadOptions,
    clients: readonly PeerClient[],
  ) {
    this.name = name;
    this.pids = running.pids;
    this.#clients = clients;
    this.#pipeline = pipeline;
    this.workers = clients.map((client, index) => {
      const random = new SeededRandom(seed * 1_000 + index);
      return () => {
        const names: string[] = [];
        while (names.length < pipeline) names.push(keys.pick(random));
        return keys.add(client, names);
      };
    });
  }

  static async open(options: KeySpaceLoadOptions): Promise<KeySpaceLoad> {
    return new KeySpaceLoad(options, await connectAll(options.running));
  }

  async measure(time: LoadTime): Promise<Measured> {
    return perCommand(await closedLoop(this.workers, time), this.#pipeline);
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}
