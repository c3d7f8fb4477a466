import { Agent, request } from 'node:http';
import { type Clock, SYSTEM_CLOCK } from '../../src/base/clock.ts';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { begin, type Operation, type Outcome } from './operation.ts';

/** A node that clients send requests to. */
export interface Target {
  readonly node: NodeId;
  readonly url: string;
}

export interface LoadOptions {
  readonly targets: readonly Target[];
  readonly clients: number;
  readonly counters: readonly string[];
  readonly seed: number;
  /** The operation mixes. They are assigned round-robin, so that each target has clients of every kind. */
  readonly mixes?: readonly Mix[];
  /** If set, client n always uses target n (modulo their number). Otherwise each operation picks a random target. */
  readonly pinned?: boolean;
  /** The average pause between a client's operations, in milliseconds. */
  readonly pace?: number;
  readonly clock?: Clock;
}

/** The fractions of consistent reads and local reads. The remaining operations are increments. */
export interface Mix {
  readonly reads: number;
  readonly values: number;
}

const MIXED: readonly Mix[] = [{ reads: 0.2, values: 0.1 }];
/** Milliseconds after which a client treats a response as lost. This is longer than any timeout in the nodes. */
const GIVE_UP_MS = 15_000;
/** Milliseconds before a client reconnects. */
const RECONNECT_MS = 10;
/** Increments per counter. Each takes one octal digit, and an amount is limited to 1,000 decimal digits. */
const DIGITS = 1_100;

/** Closed-loop clients, each with its own connection to each target. `operations` records the history. */
export class Load {
  readonly operations: Operation[] = [];
  readonly #options: LoadOptions;
  readonly #clock: Clock;
  readonly #random: SeededRandom;
  readonly #increments = new Map<string, number>();
  #clients: readonly Promise<void>[] = [];
  readonly #ownAgent = new Agent({ keepAlive: true });
  #targets: readonly Target[];
  readonly #stopping = new AbortController();
  #acknowledged = 0;
  readonly #waiting: { readonly count: number; readonly resolve: () => void }[] = [];

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#clock = options.clock ?? SYSTEM_CLOCK;
    this.#random = new SeededRandom(options.seed);
    this.#targets = options.targets;
  }

  start(): void {
    const { targets, clients, mixes = MIXED, pinned = false } = this.#options;
    this.#clients = Array.from({ length: clients }, (_, index) =>
      this.#client(pinned ? at(targets, index) : null, at(mixes, Math.floor(index / targets.length))),
    );
  }

  /** Sends one additional increment from a separate client. */
  increment(target: Target, counter: string): Promise<Outcome> {
    return this.#operate(this.#ownAgent, target, counter, 'increment');
  }

  /** Restricts the clients that are not pinned to these targets. */
  aim(targets: readonly Target[]): void {
    this.#targets = targets;
  }

  /** Records that the node lost its disk, so the outcome of its 202s is now unknown. */
  lose({ node }: Target): void {
    for (const operation of this.operations)
      if (operation.node === node && operation.outcome === 'recorded') operation.outcome = 'lost';
  }

  /** Resolves when `count` more operations have succeeded. */
  succeeds(count: number): Promise<void> {
    return new Promise((resolve) => this.#waiting.push({ count: this.#acknowledged + count, resolve }));
  }

  /** Stops starting operations, and resolves once those in flight have finished. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#clients);
    this.#ownAgent.destroy();
  }

  async #client(own: Target | null, { reads, values }: Mix): Promise<void> {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const { counters, pace = 0 } = this.#options;
    while (!this.#stopping.signal.aborted) {
      const [target, counter, roll] = [
        own ?? this.#random.pick(this.#targets),
        this.#random.pick(counters),
        this.#random.next(),
      ];
      const kind = roll < reads ? 'read' : roll < reads + values ? 'value' : 'increment';
      const isLost = (await this.#operate(agent, target, counter, kind)) === 'lost';
      const wait = pace * 2 * this.#random.next() + (isLost ? RECONNECT_MS : 0);
      if (wait > 0) await this.#clock.pause(wait, { signal: this.#stopping.signal }).catch(() => {});
    }
    agent.destroy();
  }

  async #operate(agent: Agent, target: Target, base: string, kind: Operation['kind']): Promise<Outcome> {
    const { counter, amount } = this.#next(base, kind);
    const operation = begin({ kind, node: target.node, counter, amount, start: this.#clock.monotonic() });
    this.operations.push(operation);
    const path = { increment: '', value: '/value', read: '/consistent_value' }[kind];
    const body = kind === 'increment' ? amount.toString() : null;
    const reply = await exchange(agent, `${target.url}/counter/${counter}${path}`, body);
    operation.end = this.#clock.monotonic();
    operation.outcome = outcomeOf(kind, reply.status);
    if (reply.status === 200) operation.value = BigInt(reply.body);
    operation.unresponsive = reply.unreachable;
    if (reply.status === 200 || reply.status === 202) this.#succeeded();
    return operation.outcome;
  }

  /** Gives each increment its own octal digit, and moves on to a new counter when the digits run out. */
  #next(base: string, kind: Operation['kind']): Pick<Operation, 'counter' | 'amount'> {
    const increments = this.#increments.get(base) ?? 0;
    const full = Math.floor(increments / DIGITS);
    const counter = full === 0 ? base : `${base}~${full}`;
    if (kind !== 'increment') return { counter, amount: 0n };
    this.#increments.set(base, increments + 1);
    return { counter, amount: 8n ** BigInt(increments % DIGITS) };
  }

  #succeeded(): void {
    this.#acknowledged += 1;
    for (const [index, { count, resolve }] of [...this.#waiting.entries()].reverse()) {
      if (this.#acknowledged < count) continue;
      this.#waiting.splice(index, 1);
      resolve();
    }
  }
}

function at<T>(items: readonly T[], index: number): T {
  const item = items[index % items.length];
  if (item === undefined) throw new RangeError('the list is empty');
  return item;
}

function outcomeOf(kind: Operation['kind'], status: number | null): Outcome {
  if (status === null) return 'lost';
  if (status === 200) return kind === 'increment' ? 'counted' : 'read';
  if (status === 202) return 'recorded';
  if (status === 520) return 'unknown';
  if (status === 503) return 'rejected';
  throw new Error(`unexpected status ${status} for ${kind}`);
}

interface Reply {
  /** Null if the connection closed before a response arrived. */
  readonly status: number | null;
  readonly body: string;
  readonly unreachable: readonly string[];
}

/** Sends one request: a POST if there is a body, and a GET otherwise. */
export function exchange(agent: Agent, url: string, body: string | null): Promise<Reply> {
  return new Promise((resolve) => {
    const lost = () => resolve({ status: null, body: '', unreachable: [] });
    const sent = request(
      url,
      { agent, method: body === null ? 'GET' : 'POST', timeout: GIVE_UP_MS },
      (response) => {
        let text = '';
        response.setEncoding('utf8');
        response.on('data', (chunk: string) => {
          text += chunk;
        });
        response.on('error', lost);
        response.on('end', () => {
          const unreachable = String(response.headers['counter-unreachable'] ?? '');
          resolve({
            status: response.statusCode ?? null,
            body: text,
            unreachable: unreachable === '' ? [] : unreachable.split(', '),
          });
        });
      },
    );
    sent.on('error', lost);
    sent.on('timeout', () => sent.destroy());
    sent.end(body ?? undefined);
  });
}
