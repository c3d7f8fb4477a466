import type { NodeId } from '../paxos/ballot.ts';
import { type Effect, joined, observe, persist, reply, send } from '../paxos/effects.ts';
import { type Environment, earlier, majorityAlive } from '../paxos/environment.ts';
import { assertOwnBatch, type Delivery, type LocalReplica, submit } from './delivery.ts';
import {
  type BatchNumber,
  type Counted,
  type CounterState,
  type CounterTypes,
  compareNumbers,
  type SumBatch,
} from './state.ts';

/** The result of one increment. `recorded` is a 202: the increment is durable on this node and will be applied later. */
export type IncrementReply =
  | ({ readonly type: 'counted'; readonly value: bigint; readonly slot: number } & Contribution)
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

/** What to do with increments that a majority doesn't commit in time. */
export interface Minority {
  readonly minority: 'accept' | 'reject';
  /** The number of ticks after which a client gets a response, even if its write is not committed. */
  readonly commitTimeout: number;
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

interface InFlight extends OpenBatch, Delivery {
  readonly sealedAt: number;
}

/** Avoids a spread, whose results have unstable hidden classes that make V8 deoptimize their callers. */
function sealed({ number, amount, increments, isRecorded }: OpenBatch, now: number): InFlight {
  return {
    number,
    amount,
    increments,
    isRecorded,
    sealedAt: now,
    sentTo: null,
    awaited: null,
    resendAt: now,
    tries: 0,
  };
}

function firstDeadline(batch: OpenBatch | null): number | null {
  return batch?.increments[0]?.deadline ?? null;
}

export type SumEffect = Effect<CounterTypes, IncrementReply>;

/**
 * Adds up this node's plain increments of one counter in the open batch, and seals that batch when no other is in
 * flight. A sealed batch is resent, always with the same number and amount, until a chosen state includes it.
 */
export class SumBatcher {
  readonly #environment: Environment & Minority;
  readonly #replica: LocalReplica;
  #open: OpenBatch | null;
  #inFlight: InFlight | null;

  constructor(environment: Environment & Minority, pending: Pending | null, replica: LocalReplica) {
    this.#environment = environment;
    this.#replica = replica;
    const { now } = environment;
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

  /**
   * The highest batch number in `records` that is not known to be applied. `records` is what is on disk, because
   * only those increments can have been acknowledged with 202.
   */
  watermark(records: Pending | null): BatchNumber | null {
    const recorded = [records?.sealed, records?.open];
    const isOnRecord = ({ number }: OpenBatch) =>
      recorded.some((record) => record != null && compareNumbers(record.number, number) === 0);
    const batch = [this.#open, this.#inFlight].find((one) => one !== null && isOnRecord(one));
    return batch?.number ?? null;
  }

  get busy(): boolean {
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
    const resend = batch !== null && majorityAlive(this.#environment) ? batch.resendAt : null;
    return earlier(resend, earlier(firstDeadline(batch), firstDeadline(this.#open)));
  }

  increment(request: number, amount: bigint): SumEffect[] {
    const { now, commitTimeout, incarnation } = this.#environment;
    if (!majorityAlive(this.#environment) && this.#environment.minority === 'reject')
      return [reply(request, { type: 'rejected' })];
    this.#open ??= {
      number: { incarnation, sequence: this.#environment.nextSequence() },
      amount: 0n,
      increments: [],
      isRecorded: false,
    };
    this.#open.amount += amount;
    const deadline = now + commitTimeout;
    const runningSum = this.#open.amount;
    this.#open.increments.push({ request, amount, runningSum, deadline });
    return [];
  }

  /** Seals and sends the open batch. Without a majority, responds to its increments immediately. */
  turn(): SumEffect[] {
    const effects = this.#seal();
    if (!majorityAlive(this.#environment)) effects.push(...this.#timeOut(Number.MAX_VALUE));
    return effects;
  }

  tick(): SumEffect[] {
    const { now } = this.#environment;
    const effects = this.#timeOut(now);
    const batch = this.#inFlight;
    if (batch === null || now < batch.resendAt || !majorityAlive(this.#environment)) return effects;
    if (batch.sentTo !== null) effects.push(observe({ type: 'unanswered', leader: batch.sentTo }));
    // From the second retry on, this node runs phase 1 to replace the unresponsive leader.
    const tries = batch.tries;
    batch.tries += 1;
    batch.awaited = null;
    return [...effects, ...this.#submit(batch, tries > 0)];
  }

  /** A peer went down or came back, so the batch may need a different route. */
  liveness(): SumEffect[] {
    const effects = this.#inFlight === null ? [] : this.#submit(this.#inFlight, false);
    return [...effects, ...this.turn()];
  }

  /**
   * Resends the batch because a linearizable read at `reader` is waiting for it. If this node has no majority, the
   * batch goes to the reader, which may have one.
   */
  push(reader: NodeId): SumEffect[] {
    const effects = this.liveness();
    const batch = this.#inFlight;
    if (batch === null || majorityAlive(this.#environment)) return effects;
    const submit = { type: 'submit', leader: null, command: this.#command(batch) } as const;
    return [...effects, send(reader, submit, 'after flush')];
  }

  /** Handles a chosen state. Throws StolenIdentity if it includes a batch that this node never sent. */
  learn(state: CounterState, slot: number): SumEffect[] {
    const counted = state.origins.get(this.#environment.self);
    if (counted === undefined) return [];
    assertOwnBatch(this.#environment, counted.number);
    return this.#count(counted, slot, true);
  }

  /** Handles the proposer's reply, which can arrive before the chosen vote does. */
  counted(counted: Counted, slot: number): SumEffect[] {
    return this.#count(counted, slot, false);
  }

  #count(counted: Counted, slot: number, isLearned: boolean): SumEffect[] {
    const batch = this.#inFlight;
    if (batch === null || compareNumbers(batch.number, counted.number) > 0) return [];
    const before = counted.total - batch.amount;
    const { number } = batch;
    const replies = batch.increments.map(({ request, amount, runningSum }) =>
      reply(request, { type: 'counted', value: before + runningSum, slot, number, amount }),
    );
    batch.increments = [];
    batch.sentTo = null;
    // Keep a recorded batch until this node learns the chosen vote. A read that gets a reply from this node must
    // find each of its 202s either under the watermark or in the chosen vote.
    if (batch.isRecorded && !isLearned) return replies;
    this.#inFlight = null;
    const effects = joined<SumEffect>(replies, this.turn());
    // A recorded batch waited out an outage, so its latency would distort the adaptive timeout.
    const ticks = this.#environment.now - batch.sealedAt;
    return [batch.isRecorded ? persist('records', 'later') : observe({ type: 'settled', ticks }), ...effects];
  }

  #seal(): SumEffect[] {
    if (this.#open === null || this.#inFlight !== null) return [];
    const { now } = this.#environment;
    this.#inFlight = sealed(this.#open, now);
    this.#open = null;
    const effects = this.#submit(this.#inFlight, false);
    // A recorded batch's final amount must be durable before the batch is sent.
    return this.#inFlight.isRecorded ? [persist('records', 'now'), ...effects] : effects;
  }

  #submit(batch: InFlight, replacesLeader: boolean): SumEffect[] {
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    const command = this.#command(batch);
    return [submit(this.#environment, this.#replica, batch, command, { replacesLeader, release })];
  }

  #command({ number, amount }: OpenBatch): SumBatch {
    return { type: 'sum', origin: this.#environment.self, number, amount };
  }

  /** Responds to the increments whose deadline is at or before `now`. */
  #timeOut(now: number): SumEffect[] {
    const isDue = ({ deadline }: Increment) => deadline <= now;
    const batches = [this.#inFlight, this.#open]
      .filter((batch) => batch !== null)
      .filter(({ increments }) => increments.some(isDue));
    if (batches.length === 0) return [];
    const rejects = this.#environment.minority === 'reject';
    return batches.flatMap((batch) => (rejects ? this.#reject(batch, now) : this.#record(batch, now)));
  }

  #record(batch: OpenBatch, now: number): SumEffect[] {
    const isDue = ({ deadline }: Increment) => deadline <= now;
    const due = batch.increments.filter(isDue);
    batch.isRecorded = true;
    batch.increments = batch.increments.filter((increment) => !isDue(increment));
    const { number } = batch;
    const replies = due.map(({ request, amount }) =>
      reply(request, { type: 'recorded', number, amount }, 'after flush'),
    );
    return [persist('records', 'now'), ...replies];
  }

  /**
   * Rejects unsent increments and withdraws their amounts. Increments that were sent may still be applied, so they
   * wait for their deadline and then get `unknown`.
   */
  #reject(batch: OpenBatch, by: number): SumEffect[] {
    const wasSent = batch === this.#inFlight;
    const now = wasSent ? this.#environment.now : by;
    const isDue = ({ deadline }: Increment) => deadline <= now;
    const due = batch.increments.filter(isDue);
    if (due.length === 0) return [];
    let withdrawn = 0n;
    const rest: Increment[] = [];
    for (const one of batch.increments) {
      if (!isDue(one)) rest.push({ ...one, runningSum: one.runningSum - withdrawn });
      else if (!wasSent) withdrawn += one.amount;
    }
    batch.increments = rest;
    const { number } = batch;
    if (wasSent) return due.map(({ request, amount }) => reply(request, { type: 'unknown', number, amount }));
    batch.amount -= withdrawn;
    if (rest.length === 0 && !batch.isRecorded) this.#open = null;
    // If the batch is recorded, the withdrawal must be durable before the client learns that nothing changed.
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    const rejected = due.map(({ request }) => reply(request, { type: 'rejected' }, release));
    return batch.isRecorded ? [persist('records', 'now'), ...rejected] : rejected;
  }
}
