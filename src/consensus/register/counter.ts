import { compareVotes, type NodeId, type Vote } from '../paxos/ballot.ts';
import type { Effect } from '../paxos/effects.ts';
import { earlier, majorityAlive } from '../paxos/environment.ts';
import type { Register } from '../paxos/message.ts';
import type { ReadReply } from '../paxos/reader.ts';
import { Replica } from '../paxos/replica.ts';
import type { OriginContext, OriginEnvironment } from './delivery.ts';
import type { Batcher, BatchReply, StateMachine } from './machine.ts';
import type { BatchNumber, State, Types } from './state.ts';
import { type IncrementReply, type Pending, SumBatcher, watermarkOf } from './sum-batcher.ts';
import { hasEntries } from './vote.ts';

export type CounterReply = IncrementReply | BatchReply | ReadReply<Types>;
export type CounterEffect = Effect<Types, CounterReply>;
export type CounterContext = OriginContext<CounterReply> & Pick<StateMachine, 'createBatcher'>;

/**
 * One counter on one node: a replica of its Paxos register, and the two batchers that send this node's writes to it.
 * Each batcher is created on first use.
 *
 * Writes and reads only join a queue. They are sent when the engine ends its turn by calling `turn`, which it repeats
 * until there are no more effects.
 */
export class Counter extends Replica<Types, IncrementReply | BatchReply, OriginEnvironment> {
  /** The pending increments that would be recovered after a crash. The engine updates them after each flush. */
  durablePending: Pending | null;
  declare protected readonly context: CounterContext;
  #sums: SumBatcher | null;
  #operations: Batcher | null = null;

  constructor(context: CounterContext, name: string, register: Register<Types>, pending: Pending | null) {
    super(context, name, register);
    this.durablePending = pending;
    this.#sums = pending === null ? null : new SumBatcher(context, pending, this);
  }

  get pending(): Pending | null {
    return this.#sums?.pending ?? null;
  }

  override get isBusy(): boolean {
    return this.isCounting || super.isBusy;
  }

  /** Whether this node has writes that it doesn't yet know to be applied. */
  get isCounting(): boolean {
    return this.#operations?.isBusy === true || this.#sums?.isBusy === true;
  }

  /**
   * Whether the counter must stay in memory. Without a majority, the stored records are enough to resume later,
   * and other nodes resend their commands.
   */
  get isPinned(): boolean {
    if (!this.isBusy) return false;
    if (majorityAlive(this.context.environment)) return true;
    return this.isReading || this.#sums?.isOnRecord === false || this.#operations?.isBusy === true;
  }

  override get alarm(): number | null {
    return earlier(super.alarm, earlier(this.#sums?.alarm ?? null, this.#operations?.alarm ?? null));
  }

  increment(request: number, amount: bigint): void {
    this.#sums ??= new SumBatcher(this.context, null, this);
    this.#sums.increment(request, amount);
  }

  /** See `Batcher.enqueue`. */
  enqueue(request: number, operation: object, isLast: boolean): void {
    this.#operations ??= this.context.createBatcher(this.context, this);
    this.#operations.enqueue(request, operation, isLast);
  }

  /** Takes the reply to the request OWN_READ, which the counter made itself. */
  readFinished(reply: ReadReply<Types>): void {
    this.#operations?.readFinished(reply);
  }

  override turn(): void {
    this.#sums?.turn();
    this.#operations?.turn();
    super.turn();
  }

  override tick(): void {
    this.#sums?.tick();
    this.#operations?.tick();
    super.tick();
  }

  override liveness(): void {
    this.#resubmit();
    super.liveness();
  }

  override enterEpoch(): void {
    super.enterEpoch();
    this.#resubmit();
  }

  #resubmit(): void {
    this.#sums?.liveness();
    this.#operations?.liveness();
  }

  /** A chosen vote settles the batches that it includes, no matter how this node learned of it. */
  protected override learned(vote: Vote<State>, previous: Vote<State> | null): void {
    if (vote !== previous && hasEntries(vote)) {
      // An earlier chosen state had all of these entries up to its own ID, unless it is the zero state of a purge.
      const isCovered = previous !== null && hasEntries(previous) && compareVotes(previous, vote) <= 0;
      this.context.effects.push({ type: 'entries', vote, above: isCovered ? previous : null });
    }
    this.#sums?.learn(vote);
    this.#operations?.learn(vote);
  }

  protected override flushPending(reader: NodeId): void {
    this.#sums?.push(reader);
  }

  /** Only durable increments can have been acknowledged with 202. */
  protected override get watermark(): BatchNumber | null {
    return watermarkOf(this.durablePending);
  }
}
