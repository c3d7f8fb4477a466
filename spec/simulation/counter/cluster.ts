import { MAX_RETENTION_MS, MAX_WINDOW_MS } from '../../../src/base/limits.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import type { Operation as Step } from '../../../src/counter/operation.ts';
import type { Add } from '../../../src/counter/ops/add.ts';
import { GET } from '../../../src/counter/ops/get.ts';
import type { OperationResult } from '../../../src/counter/result.ts';
import type { CounterTypes } from '../../../src/counter/state/state.ts';
import { type Expiry, NOTHING } from '../../../src/counter/value.ts';
import { type KeyName, plainKey, withKey } from '../../../src/service/api/keys.ts';
import type { CounterCoreReply } from '../../../src/service/api/replies.ts';
import { CounterCore, type CounterCoreOptions } from '../../../src/service/counter-core.ts';
import { describe, type Operation } from '../../history/operation.ts';
import { Cluster, type ClusterOptions, RETRY_DELAY_MS } from '../cluster.ts';
import type { Host, Process } from '../host.ts';
import { Violation } from '../violation.ts';
import type { World } from '../world.ts';

export type CounterHost = Host<CounterTypes, CounterCore>;
export type CounterProcess = Process<CounterCore>;
export type CounterWorld = World<CounterTypes>;

export interface CounterClusterOptions extends ClusterOptions, Pick<CounterCoreOptions, 'recoveryDelay'> {
  /** Whether some increments have a bound. */
  readonly areBounded?: boolean;
}

/** A cluster with Quorate's own state machine. Its clients send some of their increments as operations. */
export class CounterCluster extends Cluster<CounterTypes, CounterCore> {
  readonly #world: CounterWorld;
  readonly #areBounded: boolean;
  /** For each request with an idempotency key, the retry that its client sends on failure. */
  readonly #keyedRetries = new Map<Operation, () => void>();
  readonly #retriedWithKey = new Set<Operation>();
  /** The latest total that a client has seen for each counter. A compare-and-set expects it. */
  readonly #lastSeen = new Map<string, bigint>();
  /** The total that each compare-and-set expects. */
  readonly #expected = new Map<Operation, bigint>();

  constructor(world: CounterWorld, options: CounterClusterOptions) {
    // Each host passes all of `options` on to its core.
    super(world, options, (core) => new CounterCore(core));
    this.#world = world;
    this.#areBounded = options.areBounded ?? false;
  }

  /** If the increment gets an idempotency key, its client retries it at `again` with that key. */
  protected override submit(node: NodeId, counter: string, amount: bigint, again: NodeId | null): void {
    const bounds = this.isHealed || !this.#areBounded ? null : boundsOf(amount);
    if (bounds === null) return void super.submit(node, counter, amount, again);
    const key = again === null ? null : keyOf(amount);
    const expected = isCompareAndSet(amount) ? (this.#lastSeen.get(counter) ?? 0n) : null;
    const write = operationOf(amount, bounds, expected);
    const ask = ({ core }: CounterProcess, answer: (reply: CounterCoreReply) => void) => {
      if (key !== null) core.apply(counter, withKey(write, key), answer);
      else if (exponentOf(amount) % 3 !== 0) core.apply(counter, write, answer);
      else core.transact(counter, [GET, write, GET], (replies) => answer(atomic(replies)));
    };
    this.operate('increment', node, counter, amount, key === null ? again : null, (proc, operation) => {
      if (expected !== null) this.#expected.set(operation, expected);
      if (key !== null)
        this.#keyedRetries.set(operation, () => this.#retryWithKey(operation, again ?? node, ask));
      ask(proc, this.replyHandler(operation));
    });
  }

  /** Retries on another node with the same idempotency key. That response is the outcome of both requests. */
  #retryWithKey(
    operation: Operation,
    node: NodeId,
    ask: (proc: CounterProcess, answer: (reply: CounterCoreReply) => void) => void,
  ): void {
    const host = this.host(node);
    this.#world.history.count('retried with a key');
    this.#retriedWithKey.add(operation);
    host.proc?.operations.add(operation);
    if (host.proc === null) this.end(operation, 'unknown');
    else host.run(host.proc, (proc) => ask(proc, this.replyHandler(operation, node)));
  }

  protected override onReply(operation: Operation, reply: CounterCoreReply): void {
    if (reply.type === 'applied') this.#onResult(operation, reply.result);
    else super.onReply(operation, reply);
  }

  #onResult(operation: Operation, { type, before, value: { total } }: OperationResult): void {
    if (type === 'too large') {
      // A stored result omits a total that is too large.
      this.end(operation, 'rejected');
      return;
    }
    const { amount } = operation;
    const { max = null, only = [] } = boundsOf(amount) ?? {};
    const last = type === 'counted' ? total - amount : total;
    // Nothing is ever deleted, and every amount is positive.
    const exists = last > 0n;
    const isMet = only.every((condition) => (condition === 'existing') === exists);
    const expected = this.#expected.get(operation);
    const isWithin =
      isMet && (expected === undefined ? max === null || last + amount <= max : last === expected);
    if (isWithin !== (type === 'counted') || exists !== (before !== null))
      throw new Violation(
        'bounds',
        `${describe(operation)}: ${type} after ${before}, with max ${max}, conditions [${only}] and expected total ${expected}`,
      );
    operation.value = total;
    this.end(operation, type === 'counted' ? type : 'out of bounds');
  }

  protected override end(operation: Operation, outcome: Operation['outcome']): void {
    const retry = this.#keyedRetries.get(operation);
    this.#keyedRetries.delete(operation);
    const isServed = outcome === 'counted' || outcome === 'out of bounds';
    if (retry !== undefined && !isServed) {
      this.detach(operation);
      this.#world.agenda.after(RETRY_DELAY_MS, retry);
      return;
    }
    // The first attempt may still be applied.
    super.end(operation, this.#retriedWithKey.has(operation) && !isServed ? 'unknown' : outcome);
    if (operation.value !== null) this.#lastSeen.set(operation.counter, operation.value);
  }
}

const ADD = { type: 'add', min: 0n, saturates: false, limits: [] } as const;

/** Checks the replies to a read-write-read transaction, and returns the reply to the write. */
function atomic(replies: readonly CounterCoreReply[]): CounterCoreReply {
  const [first, change, last] = replies as [CounterCoreReply, CounterCoreReply, CounterCoreReply];
  const isAtomic =
    first.type === 'applied' && change.type === 'applied' && last.type === 'applied'
      ? first.result.before === change.result.before && last.result.value.total === change.result.value.total
      : first.type === change.type && last.type === change.type;
  if (!isAtomic)
    throw new Violation('atomic', `a transaction got ${replies.map(({ type }) => type).join(', ')}`);
  return change;
}

/** Longer than any run. */
const YEARS: Expiry = { type: 'in', time: MAX_WINDOW_MS, keepsFirst: false };

/** The exponent of a power of 8. */
function exponentOf(amount: bigint): number {
  return amount.toString(8).length - 1;
}

function keyOf(amount: bigint): KeyName | null {
  const exponent = exponentOf(amount);
  return exponent % 4 === 1 ? plainKey(`order ${exponent}`, MAX_RETENTION_MS) : null;
}

/**
 * Gives about half of the increments a bound. Amounts are powers of 8, so all earlier ones add up to less
 * than `amount`. A bound of twice the amount therefore rejects only increments that a later one has
 * overtaken.
 */
function boundsOf(amount: bigint): (Pick<Add, 'only' | 'expiry'> & { readonly max: bigint | null }) | null {
  const exponent = exponentOf(amount);
  // Beyond this, the total is too large for bounds.
  if (exponent > 30) return null;
  const max = 2n * amount - 1n;
  if (exponent % 13 === 12) return { max: amount - 1n, expiry: null, only: [] };
  if (exponent % 13 === 4) return { max, expiry: { type: 'never' }, only: ['new'] };
  if (exponent % 6 === 1) return { max: null, expiry: YEARS, only: [] };
  return exponent % 2 === 1 ? { max, expiry: null, only: ['existing'] } : null;
}

/** These increments have the condition `existing`. Two of them can have an idempotency key. */
function isCompareAndSet(amount: bigint): boolean {
  return [5, 11, 23, 29].includes(exponentOf(amount));
}

/** Some increments are sent as a compare-and-set or as a restore, in a way that has the same effect on the total. */
function operationOf(
  amount: bigint,
  bounds: NonNullable<ReturnType<typeof boundsOf>>,
  expected: bigint | null,
): Step {
  if (expected !== null)
    return {
      type: 'set',
      total: expected + amount,
      expiry: null,
      only: [{ type: 'equal', total: expected }, ...bounds.only],
    };
  if (!bounds.only.includes('new')) return { ...ADD, amount, ...bounds };
  const window = { type: 'window', id: MAX_WINDOW_MS, from: 0, ends: MAX_WINDOW_MS } as const;
  const meters = [{ ...window, used: 1n, count: 0n, overflow: 0n, tag: 0 }];
  return { type: 'restore', value: { ...NOTHING, total: amount, exists: true, meters }, overwrite: false };
}
