import type { NodeId, Vote, VoteId } from '../paxos/ballot.ts';
import { earlier, majorityAlive } from '../paxos/environment.ts';
import { compareNumbers } from '../paxos/message.ts';
import {
  checkOwnBatch,
  type Delivery,
  type LocalReplica,
  type OriginContext,
  retryAt,
  submit,
  timesOut,
} from './delivery.ts';
import type { BatchNumber, State, SumBatch } from './state.ts';

/** The result of one increment. `recorded` is a 202: the increment is durable on this node and will be applied later. */
export type IncrementReply =
  | ({ readonly type: 'counted'; readonly value: bigint; readonly slot: VoteId } & Contribution)
  | ({ readonly type: 'recorded' | 'unknown' } & Contribution)
  | { readonly type: 'rejected' };

/** Identifies an increment in traces: its batch, and its own amount. */
interface Contribution {
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** A batch as stored on disk, which happens once any of its increments is acknowledged with 202. */
export interface RecordedBatch {
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** A counter's recorded batches at their origin. Only the sealed one may have been sent to other nodes. */
export interface Pending {
  readonly sealed: RecordedBatch | null;
  readonly open: RecordedBatch | null;
}

/** An increment whose client is waiting for a response. */
interface Increment {
  readonly request: number;
  readonly amount: bigint;
  /** The sum of the amounts in its batch, up to and including this one. */
  readonly runningSum: bigint;
  readonly deadline: number;
}

interface OpenBatch {
  readonly number: BatchNumber;
  amount: bigint;
  increments: Increment[];
  isRecorded: boolean;
}

interface SumInFlight extends OpenBatch, Delivery {
  readonly sealedAt: number;
}

/** Avoids a spread, whose results have unstable hidden classes that make V8 deoptimize their callers. */
function sealed({ number, amount, increments, isRecorded }: OpenBatch, now: number): SumInFlight {
  return {
    number,
    amount,
    increments,
    isRecorded,
    sealedAt: now,
    awaited: null,
    resendAt: now,
    tries: 0,
  };
}

function firstDeadline(batch: OpenBatch | null): number | null {
  return batch?.increments[0]?.deadline ?? null;
}

/**
 * Adds up this node's plain increments of one counter in the open batch, and seals that batch when no other is in
 * flight. A sealed batch is resent, always with the same number and amount, until a chosen state includes it.
 */
export class SumBatcher {
  readonly #context: OriginContext<IncrementReply>;
  readonly #replica: LocalReplica;
  #open: OpenBatch | null;
  #inFlight: SumInFlight | null;

  constructor(context: OriginContext<IncrementReply>, pending: Pending | null, replica: LocalReplica) {
    this.#context = context;
    this.#replica = replica;
    const { now } = context.environment;
    const recorded = (batch: RecordedBatch) => ({ ...batch, increments: [], isRecorded: true });
    this.#open = pending?.open ? recorded(pending.open) : null;
    this.#inFlight = pending?.sealed ? sealed(recorded(pending.sealed), now) : null;
  }

  /** The batches that must be durable because they have increments acknowledged with 202, or null if there are none. */
  get pending(): Pending | null {
    const record = (batch: OpenBatch | null) =>
      batch?.isRecorded ? { number: batch.number, amount: batch.amount } : null;
    const pending = { sealed: record(this.#inFlight), open: record(this.#open) };
    return pending.sealed === null && pending.open === null ? null : pending;
  }

  get isBusy(): boolean {
    return this.#open !== null || this.#inFlight !== null;
  }

  /** Whether the stored records are enough to resume from: no client is waiting, and every batch is recorded. */
  get isOnRecord(): boolean {
    return [this.#open, this.#inFlight].every(
      (batch) => batch === null || (batch.isRecorded && batch.increments.length === 0),
    );
  }

  get alarm(): number | null {
    const batch = this.#inFlight;
    const resend = batch && retryAt(batch, this.#context.environment);
    return earlier(resend, earlier(firstDeadline(batch), firstDeadline(this.#open)));
  }

  increment(request: number, amount: bigint): void {
    const { environment, effects } = this.#context;
    const isIsolated = !majorityAlive(environment) && !environment.awaitsNewVoters;
    if (isIsolated && environment.minority === 'reject') {
      effects.reply(request, { type: 'rejected' });
      return;
    }
    const { now, commitTimeout, connectedBy } = environment;
    const waitsForLinks = isIsolated && now < connectedBy;
    const deadline = Math.min(now + commitTimeout, waitsForLinks ? connectedBy : Infinity);
    const open = this.#open;
    if (open === null) {
      const increments = [{ request, amount, runningSum: amount, deadline }];
      this.#open = { number: environment.openBatch(), amount, increments, isRecorded: false };
    } else {
      open.amount += amount;
      open.increments.push({ request, amount, runningSum: open.amount, deadline });
    }
  }

  /**
   * Seals and sends the open batch. Without a majority, responds to its increments immediately, except while links are opening:
   * on a healthy network, a read at another node must not miss an acknowledged increment.
   */
  turn(): void {
    const { environment } = this.#context;
    if (majorityAlive(environment)) return void this.#seal();
    // Once they are sealed, increments can no longer be rejected.
    if (environment.minority === 'accept' || this.#open?.isRecorded) this.#seal();
    if (!environment.awaitsNewVoters && environment.now >= environment.connectedBy)
      this.#timeOut(Number.MAX_VALUE);
  }

  tick(): void {
    const { environment } = this.#context;
    this.#timeOut(environment.expiredBy);
    if (this.#inFlight !== null && timesOut(this.#inFlight, environment)) this.#submit(this.#inFlight);
  }

  /** A link or the leader has changed, so the batch may need a different route. */
  liveness(): void {
    if (this.#inFlight !== null) this.#submit(this.#inFlight);
  }

  /**
   * Resends the batch because a linearizable read at `reader` is waiting for it. If this node has no majority, the
   * batch goes to the reader, which may have one.
   */
  push(reader: NodeId): void {
    const { environment, effects } = this.#context;
    this.liveness();
    this.#seal();
    if (this.#inFlight === null || majorityAlive(environment)) return;
    effects.send(
      reader,
      { type: 'submit', leader: null, command: this.#command(this.#inFlight) },
      'after flush',
    );
  }

  /** Handles a chosen vote. Throws StolenIdentity if it includes a batch that this node never sent. */
  learn(vote: Vote<State>): void {
    const { environment, effects } = this.#context;
    const batch = this.#inFlight;
    const counted = batch === null ? undefined : vote.state.origins.get(environment.self);
    if (batch === null || counted === undefined) return;
    checkOwnBatch(environment, counted.number);
    const { number } = batch;
    if (compareNumbers(number, counted.number) > 0) return;
    this.#inFlight = null;
    environment.closeBatch(number);
    // A recorded batch waited out an outage, so its latency would distort the adaptive timeout.
    if (batch.isRecorded) effects.persist('records', 'later');
    else effects.observe({ type: 'settled', ticks: environment.now - batch.sealedAt });
    const before = counted.total - batch.amount;
    for (const { request, amount, runningSum } of batch.increments)
      effects.reply(request, { type: 'counted', value: before + runningSum, slot: vote, number, amount });
  }

  #seal(): void {
    if (this.#open === null || this.#inFlight !== null) return;
    const { environment, effects } = this.#context;
    this.#inFlight = sealed(this.#open, environment.now);
    this.#open = null;
    // A recorded batch's final amount must be durable before the batch is sent.
    if (this.#inFlight.isRecorded) effects.persist('records', 'now');
    this.#submit(this.#inFlight);
  }

  #submit(batch: SumInFlight): void {
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    submit(this.#context, this.#replica, batch, this.#command(batch), release);
  }

  #command({ number, amount }: OpenBatch): SumBatch {
    return { type: 'sum', origin: this.#context.environment.self, number, amount };
  }

  /** Responds to the increments whose deadline is at or before `now`. */
  #timeOut(now: number): void {
    for (const batch of [this.#inFlight, this.#open]) {
      if (batch === null || (firstDeadline(batch) ?? Infinity) > now) continue;
      if (this.#context.environment.minority === 'reject') this.#reject(batch, now);
      else this.#record(batch, now);
    }
  }

  #record(batch: OpenBatch, now: number): void {
    const { environment, effects } = this.#context;
    const { number, increments } = batch;
    batch.isRecorded = true;
    batch.increments = increments.filter(({ deadline }) => deadline > now);
    environment.recordBatch(number);
    environment.closeBatch(number);
    effects.persist('records', 'now');
    for (const { request, amount, deadline } of increments)
      if (deadline <= now) effects.reply(request, { type: 'recorded', number, amount }, 'after flush');
  }

  /**
   * Rejects unsent increments and withdraws their amounts. Increments that were sent may still be applied, so they
   * wait for their deadline and then get `unknown`.
   */
  #reject(batch: OpenBatch, by: number): void {
    const { environment, effects } = this.#context;
    const wasSent = batch === this.#inFlight;
    const now = wasSent ? environment.now : by;
    const isDue = ({ deadline }: Increment) => deadline <= now;
    const due = batch.increments.filter(isDue);
    if (due.length === 0) return;
    let withdrawn = 0n;
    const rest: Increment[] = [];
    for (const one of batch.increments) {
      if (!isDue(one)) rest.push({ ...one, runningSum: one.runningSum - withdrawn });
      else if (!wasSent) withdrawn += one.amount;
    }
    batch.increments = rest;
    const { number } = batch;
    if (wasSent) {
      for (const { request, amount } of due) effects.reply(request, { type: 'unknown', number, amount });
      return;
    }
    batch.amount -= withdrawn;
    // If the batch is recorded, the withdrawal must be durable before the client learns that nothing changed.
    if (batch.isRecorded) effects.persist('records', 'now');
    else if (rest.length === 0) {
      this.#open = null;
      environment.closeBatch(number);
    }
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    for (const { request } of due) effects.reply(request, { type: 'rejected' }, release);
  }
}

/** The highest number in `pending`. */
export function watermarkOf(pending: Pending | null): BatchNumber | null {
  return (pending?.open ?? pending?.sealed)?.number ?? null;
}
