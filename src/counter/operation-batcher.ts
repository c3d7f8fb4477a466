import { KEYS_PER_BATCH, OPERATIONS_PER_BATCH } from '../limits.ts';
import { type Effect, observe, reply } from '../paxos/effects.ts';
import { type Environment, earlier, majorityAlive } from '../paxos/environment.ts';
import type { ReadReply } from '../paxos/reader.ts';
import type { Replica } from '../paxos/replica.ts';
import { assertOwnBatch, type Delivery, submit } from './delivery.ts';
import type { BatchedOperation, KeyError } from './keys.ts';
import type { OperationResult } from './kind.ts';
import { applyOperation, createsNothing, isReadOnly, type Operation, setsExpiry } from './operation.ts';
import {
  type BatchNumber,
  type CounterState,
  type CounterTypes,
  compareNumbers,
  dependsOnTime,
  lastAppliedBatch,
  type OperationBatch,
  type OperationOutcome,
  outcomeOf,
  replay,
  valueIn,
} from './state.ts';
import { NOTHING } from './value.ts';

interface Applied {
  readonly type: 'applied';
  readonly result: OperationResult;
  readonly slot: number;
  /** The Unix time in milliseconds at which `result` was produced. For a retry, that of the original request. */
  readonly time: number;
}

/** Identifies an operation in traces: its batch, and its zero-based position in that batch. */
interface Position {
  readonly number: BatchNumber;
  readonly position: number;
}

export type OperationReply =
  /** A chosen state includes the operation. Its result may still be a rejection. */
  | (Applied & Position)
  /** The operation changes nothing, so it was evaluated against a linearizable read. */
  | (Applied & { readonly number: null; readonly operation: Operation })
  /** The operation was not applied because of its idempotency key. */
  | ({ readonly type: 'key error'; readonly error: KeyError } & Position)
  /** The operation timed out after it was sent. It is applied at most once. */
  | ({ readonly type: 'operation unknown' } & Position)
  /** No majority was reachable. The operation was never sent, and will not be applied. */
  | { readonly type: 'operation rejected' };

export type OperationEffect = Effect<CounterTypes, OperationReply>;

interface Request {
  readonly request: number;
  readonly operation: BatchedOperation;
  readonly deadline: number;
  /** False if the next request belongs to the same transaction, which a batch must not split. */
  readonly isLast: boolean;
  /** `reading` once a read round has begun for it, and `read` if that round showed that it needs a write after all. */
  stage: 'new' | 'reading' | 'read';
}

interface InFlight extends Delivery {
  readonly command: OperationBatch;
  /** One per operation. */
  readonly requests: readonly Request[];
  /** How many requests have timed out. They are always the first ones, because deadlines follow arrival order. */
  timedOut: number;
  readonly sealedAt: number;
}

/** The request number of the batcher's own reads. Client requests start at 1. */
const OWN_READ = 0;

/**
 * Queues this node's operations on one counter, and sends them one batch at a time. Unlike increments, operations are never
 * stored for later: without a majority, no node can know their results.
 *
 * Even a rejected operation is recorded in the chosen state, which would create the counter's record on every node. So a batch
 * that probably changes nothing is first evaluated against a linearizable read, which writes nothing. Later operations wait
 * behind it to preserve their order.
 */
export class OperationBatcher {
  readonly #environment: Environment & { readonly commitTimeout: number };
  readonly #replica: Replica<CounterTypes>;
  #queue: Request[] = [];
  #inFlight: InFlight | null = null;
  #isReading = false;

  constructor(environment: Environment & { readonly commitTimeout: number }, replica: Replica<CounterTypes>) {
    this.#environment = environment;
    this.#replica = replica;
  }

  get busy(): boolean {
    return this.#queue.length > 0 || this.#inFlight !== null;
  }

  get alarm(): number | null {
    const batch = this.#inFlight;
    if (batch === null) return this.#queue.length === 0 ? null : (this.#queue[0] as Request).deadline;
    const resend = majorityAlive(this.#environment) ? batch.resendAt : null;
    return earlier(resend, batch.requests[batch.timedOut]?.deadline ?? null);
  }

  /**
   * Queues one operation. A transaction's operations must be queued back to back, without keys, and with `isLast` only on
   * the final one. They share a deadline and a batch, so they are applied, rejected or timed out together.
   */
  enqueue(request: number, operation: BatchedOperation, isLast: boolean): void {
    const deadline = this.#environment.now + this.#environment.commitTimeout;
    this.#queue.push({ request, operation, deadline, isLast, stage: 'new' });
  }

  /** Sends the queued operations, unless a batch is in flight. Without a majority, rejects them. */
  turn(): OperationEffect[] {
    if (this.#queue.length === 0) return [];
    if (!majorityAlive(this.#environment)) return this.#rejectQueued(Infinity);
    if (this.#inFlight !== null || this.#isReading) return [];
    const size = this.#nextBatchSize();
    if (this.#readsFirst(size)) return [];
    const { self, now, incarnation } = this.#environment;
    const requests = this.#queue;
    this.#queue = size === requests.length ? [] : requests.splice(size);
    const number = { incarnation, sequence: this.#environment.nextSequence() };
    const operations = requests.map(({ operation }) => operation);
    this.#inFlight = {
      command: { type: 'ops', origin: self, number, operations },
      requests,
      timedOut: 0,
      sealedAt: now,
      sentTo: null,
      awaited: null,
      resendAt: now,
      tries: 0,
    };
    return [this.#submit(this.#inFlight, false)];
  }

  /** The longest prefix of the queue that is within the batch limits and doesn't split a transaction. */
  #nextBatchSize(): number {
    let size = 0;
    let keys = 0;
    for (let at = 0; at < Math.min(this.#queue.length, OPERATIONS_PER_BATCH); at += 1) {
      const { operation, isLast } = this.#queue[at] as Request;
      if (operation.key !== undefined && ++keys > KEYS_PER_BATCH) break;
      if (isLast) size = at + 1;
    }
    return size;
  }

  /** Starts a read for the first `size` queued operations if they may all turn out to change nothing. */
  #readsFirst(size: number): boolean {
    const { chosen } = this.#replica;
    for (let at = 0; at < size; at += 1) {
      const { operation, stage } = this.#queue[at] as Request;
      // A keyed result must be stored, or a retried delete could remove a counter that was created in the meantime.
      if (stage === 'read' || operation.key !== undefined) return false;
      if (!isReadOnly(operation) && !(chosen === null && createsNothing(operation, this.#environment.time)))
        return false;
    }
    if (chosen !== null && isExpiring(chosen.state, this.#environment.time)) return false;
    const requests = this.#queue.slice(0, size);
    for (const request of requests) request.stage = 'reading';
    this.#isReading = true;
    const deadline = Math.max(...requests.map((request) => request.deadline));
    this.#replica.step({ type: 'read', request: OWN_READ, all: false, deadline });
    return true;
  }

  /** Looks for the reply to the batcher's own read among the counter's `effects`, and adds the effects that follow from it. */
  afterRead<E extends Effect<CounterTypes, { readonly type: string }>>(
    effects: E[],
  ): (E | OperationEffect)[] {
    if (!this.#isReading) return effects;
    const own = effects.findIndex((effect) => effect.type === 'reply' && effect.request === OWN_READ);
    const read = effects[own];
    if (read?.type !== 'reply') return effects;
    // The trace checker expects the replies of one read round to be adjacent.
    let end = own + 1;
    while (effects[end]?.type === 'reply') end += 1;
    const replies = this.#replyFromRead(read.reply as ReadReply<CounterTypes>);
    return [...effects.slice(0, end), ...replies, ...this.turn(), ...effects.slice(end)];
  }

  #replyFromRead(read: ReadReply<CounterTypes>): OperationEffect[] {
    this.#isReading = false;
    // The read had the latest of their deadlines, so all of its operations have timed out.
    if (read.type !== 'read') return this.#rejectQueued(this.#environment.now);
    const { vote } = read;
    const requests = this.#queue.filter(({ stage }) => stage === 'reading');
    const needsTime = dependsOnTime(vote?.state) || requests.some(({ operation }) => setsExpiry(operation));
    const changesNothing =
      vote === null
        ? requests.every(({ operation }) => createsNothing(operation, read.time))
        : !isExpiring(vote.state, read.time) && requests.every(({ operation }) => isReadOnly(operation));
    if (!changesNothing || (needsTime && !read.isSynchronized)) {
      for (const request of requests) request.stage = 'read';
      return [];
    }
    this.#queue.splice(0, requests.length);
    const [value, slot] = vote === null ? [NOTHING, 0] : [valueIn(vote.state), vote.slot];
    // The TTL may have been set after the round began.
    const time = Math.max(read.time, value.period?.from ?? 0);
    return requests.map(({ request, operation }) => {
      const result = applyOperation(value, operation, time);
      return reply(request, { type: 'applied', result, slot, time, number: null, operation });
    });
  }

  tick(): OperationEffect[] {
    const { now } = this.#environment;
    const effects = this.#rejectQueued(now);
    const batch = this.#inFlight;
    if (batch === null) return effects;
    const { number } = batch.command;
    for (const { request, deadline } of batch.requests.slice(batch.timedOut)) {
      if (deadline > now) break;
      effects.push(reply(request, { type: 'operation unknown', number, position: batch.timedOut }));
      batch.timedOut += 1;
    }
    if (batch.timedOut === batch.requests.length) {
      // No client is waiting, so stop resending. Once a later batch is applied, this one no longer can be.
      this.#inFlight = null;
      return [...effects, ...this.turn()];
    }
    if (now < batch.resendAt || !majorityAlive(this.#environment)) return effects;
    if (batch.sentTo !== null) effects.push(observe({ type: 'unanswered', leader: batch.sentTo }));
    const tries = batch.tries;
    batch.tries += 1;
    batch.awaited = null;
    return [...effects, this.#submit(batch, tries > 0)];
  }

  /** A peer went down or came back, so the batch may need a different route. */
  liveness(): OperationEffect[] {
    const effects = this.#inFlight === null ? [] : [this.#submit(this.#inFlight, false)];
    return [...effects, ...this.turn()];
  }

  /** Handles a chosen state. Throws StolenIdentity if it includes a batch that this node never sent. */
  learn(state: CounterState, slot: number): OperationEffect[] {
    const applied = lastAppliedBatch(state, this.#environment.self);
    if (applied !== undefined) assertOwnBatch(this.#environment, applied.number);
    const outcome = this.#inFlight === null ? null : outcomeOf(state, this.#inFlight.command);
    return outcome === null ? [] : this.counted(outcome, slot);
  }

  /** Replies to the requests of the batch in flight, and sends the next batch. */
  counted(outcome: OperationOutcome, slot: number): OperationEffect[] {
    const batch = this.#inFlight;
    if (batch === null || compareNumbers(batch.command.number, outcome.number) !== 0) return [];
    this.#inFlight = null;
    const { number, operations } = batch.command;
    const effects: OperationEffect[] = [
      observe({ type: 'settled', ticks: this.#environment.now - batch.sealedAt }),
    ];
    replay(operations, outcome, (position, result, time) => {
      if (position < batch.timedOut) return;
      const { request } = batch.requests[position] as Request;
      if (typeof result === 'string')
        effects.push(reply(request, { type: 'key error', error: result, number, position }));
      else effects.push(reply(request, { type: 'applied', result, slot, time, number, position }));
    });
    for (const effect of this.turn()) effects.push(effect);
    return effects;
  }

  #submit(batch: InFlight, replacesLeader: boolean) {
    const options = { replacesLeader, release: 'immediately' } as const;
    return submit(this.#environment, this.#replica, batch, batch.command, options);
  }

  /** Rejects the queued operations whose deadline is at or before `now`. */
  #rejectQueued(now: number): OperationEffect[] {
    const expired = this.#queue.filter(({ deadline }) => deadline <= now);
    if (expired.length > 0) this.#queue = this.#queue.filter(({ deadline }) => deadline > now);
    return expired.map(({ request }) => reply(request, { type: 'operation rejected' }));
  }
}

/** Whether the counter has expired but `state` doesn't say so yet. That has to be committed before any client sees it. */
function isExpiring({ ops }: CounterState, time: number): boolean {
  return ops?.period != null && time >= ops.period.ends;
}
