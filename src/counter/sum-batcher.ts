import type { NodeId } from '../paxos/ballot.ts';
import { type Effect, joined, observe, persist, reply, send } from '../paxos/effects.ts';
import { type Environment, earlier, majorityAlive } from '../paxos/environment.ts';
import { type Delivery, type ReplicaHere, submit } from './delivery.ts';
import type { CounterShape } from './machine.ts';
import { type BatchNumber, type Counted, type CounterState, compareNumbers, type SumBatch } from './state.ts';
import { StolenIdentity } from './stolen-identity.ts';

/** The result of one increment. */
export type IncrementReply =
  | ({ readonly type: 'counted'; readonly value: bigint; readonly slot: number } & Share)
  | ({ readonly type: 'recorded' | 'unknown' } & Share)
  | { readonly type: 'refused' };

/** The batch of an increment, and the increment's own amount. */
interface Share {
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** A batch as it is stored once one of its increments was answered 202. */
export interface RecordedBatch {
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** The pending increments of one counter at its origin. Only the sealed batch may have left this node. */
export interface Pending {
  readonly sealed: RecordedBatch | null;
  readonly open: RecordedBatch | null;
}

/** The settings for increments that no majority counts in time. */
export interface Minority {
  readonly minority: 'accept' | 'reject';
  /** Ticks after which an increment is answered even if it is not counted. */
  readonly commitTimeout: number;
}

/** An increment whose client waits for the answer. */
interface Increment {
  readonly request: number;
  readonly amount: bigint;
  /** The sum of the amounts in its batch up to this one, including it. */
  readonly runningSum: bigint;
  readonly deadline: number;
}

interface Gathering {
  readonly number: BatchNumber;
  amount: bigint;
  increments: Increment[];
  isRecorded: boolean;
}

interface UnderWay extends Gathering, Delivery {
  readonly sealedAt: number;
}

/** Not a spread: V8 gives its results shapes that change, and then discards the code that uses them. */
function sealed({ number, amount, increments, isRecorded }: Gathering, now: number): UnderWay {
  return {
    number,
    amount,
    increments,
    isRecorded,
    sealedAt: now,
    leftTo: null,
    awaited: null,
    resendAt: now,
    tries: 0,
  };
}

function firstDeadline(batch: Gathering | null): number | null {
  return batch?.increments[0]?.deadline ?? null;
}

export type SumEffect = Effect<CounterShape, IncrementReply>;

/**
 * Gathers this node's increments of one counter in the open batch, and seals it when no other is under way. A
 * sealed batch is sent until a chosen state counts it, always with the same number and amount.
 */
export class SumBatcher {
  readonly #environment: Environment & Minority;
  readonly #replica: ReplicaHere;
  #open: Gathering | null;
  #underWay: UnderWay | null;

  constructor(environment: Environment & Minority, pending: Pending | null, replica: ReplicaHere) {
    this.#environment = environment;
    this.#replica = replica;
    const { now } = environment;
    const recorded = (batch: RecordedBatch) => ({ ...batch, increments: [], isRecorded: true });
    this.#open = pending?.open ? recorded(pending.open) : null;
    this.#underWay = pending?.sealed ? sealed(recorded(pending.sealed), now) : null;
  }

  /** The batches with increments that were answered 202. They have to be durable. Null if there are none. */
  get pending(): Pending | null {
    const record = (batch: Gathering | null) =>
      batch?.isRecorded ? { number: batch.number, amount: batch.amount } : null;
    const pending = { sealed: record(this.#underWay), open: record(this.#open) };
    return pending.sealed === null && pending.open === null ? null : pending;
  }

  /**
   * The highest number in `records` of a batch that is not known to be counted. `records` are durable: only
   * their increments can have been answered 202.
   */
  watermark(records: Pending | null): BatchNumber | null {
    const recorded = [records?.sealed, records?.open];
    const isOnRecord = ({ number }: Gathering) =>
      recorded.some((record) => record != null && compareNumbers(record.number, number) === 0);
    const batch = [this.#open, this.#underWay].find((one) => one !== null && isOnRecord(one));
    return batch?.number ?? null;
  }

  get busy(): boolean {
    return this.#open !== null || this.#underWay !== null;
  }

  /** Whether the stored records are enough to go on from: no client waits, and every batch is recorded. */
  get isOnRecord(): boolean {
    return [this.#open, this.#underWay].every(
      (batch) => batch === null || (batch.isRecorded && batch.increments.length === 0),
    );
  }

  get alarm(): number | null {
    const batch = this.#underWay;
    const resend = batch !== null && majorityAlive(this.#environment) ? batch.resendAt : null;
    return earlier(resend, earlier(firstDeadline(batch), firstDeadline(this.#open)));
  }

  increment(request: number, amount: bigint): SumEffect[] {
    const { now, commitTimeout, incarnation } = this.#environment;
    if (!majorityAlive(this.#environment) && this.#environment.minority === 'reject')
      return [reply(request, { type: 'refused' })];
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

  /** Ends a turn: seals the open batch. Without a majority, it answers the increments at once. */
  turn(): SumEffect[] {
    const effects = this.#seal();
    if (!majorityAlive(this.#environment)) effects.push(...this.#giveUp(Number.MAX_VALUE));
    return effects;
  }

  tick(): SumEffect[] {
    const { now } = this.#environment;
    const effects = this.#giveUp(now);
    const batch = this.#underWay;
    if (batch === null || now < batch.resendAt || !majorityAlive(this.#environment)) return effects;
    if (batch.leftTo !== null) effects.push(observe({ type: 'unanswered', leader: batch.leftTo }));
    // On the second try, phase 1 at this node replaces the leader that did not answer.
    const tries = batch.tries;
    batch.tries += 1;
    batch.awaited = null;
    return [...effects, ...this.#submit(batch, tries > 0)];
  }

  /** A node became suspected or came back. The batch may have to go another way. */
  liveness(): SumEffect[] {
    const effects = this.#underWay === null ? [] : this.#submit(this.#underWay, false);
    return [...effects, ...this.turn()];
  }

  /**
   * A consistent read at `reader` waits for this node's pending increments. If this node has no majority, the
   * reader may have one, and gets them.
   */
  push(reader: NodeId): SumEffect[] {
    const effects = this.liveness();
    const batch = this.#underWay;
    if (batch === null || majorityAlive(this.#environment)) return effects;
    const submit = { type: 'submit', leader: null, command: this.#command(batch) } as const;
    return [...effects, send(reader, submit, 'after flush')];
  }

  /** Handles a chosen state. Throws if it counts a batch that this node has not sent. */
  learn(state: CounterState, slot: number): SumEffect[] {
    const { self, incarnation, lastSequence } = this.#environment;
    const counted = state.origins.get(self);
    if (counted === undefined) return [];
    const last = { incarnation, sequence: lastSequence };
    if (compareNumbers(counted.number, last) > 0) throw new StolenIdentity(self, counted.number, last);
    return this.#count(counted, slot, true);
  }

  /** Handles the result from the proposer. It can arrive before the chosen vote does. */
  counted(counted: Counted, slot: number): SumEffect[] {
    return this.#count(counted, slot, false);
  }

  #count(counted: Counted, slot: number, isLearned: boolean): SumEffect[] {
    const batch = this.#underWay;
    if (batch === null || compareNumbers(batch.number, counted.number) > 0) return [];
    const before = counted.total - batch.amount;
    const { number } = batch;
    const replies = batch.increments.map(({ request, amount, runningSum }) =>
      reply(request, { type: 'counted', value: before + runningSum, slot, number, amount }),
    );
    batch.increments = [];
    batch.leftTo = null;
    // A recorded batch stays until its chosen vote is known here. A read that hears this node must find its
    // 202s either in the watermark or in the chosen vote.
    if (batch.isRecorded && !isLearned) return replies;
    this.#underWay = null;
    const effects = joined<SumEffect>(replies, this.turn());
    // A recorded batch took as long as the outage. That says nothing about the usual time.
    const ticks = this.#environment.now - batch.sealedAt;
    return [batch.isRecorded ? persist('records', 'later') : observe({ type: 'settled', ticks }), ...effects];
  }

  #seal(): SumEffect[] {
    if (this.#open === null || this.#underWay !== null) return [];
    const { now } = this.#environment;
    this.#underWay = sealed(this.#open, now);
    this.#open = null;
    const effects = this.#submit(this.#underWay, false);
    // The final amount of a recorded batch must be durable before the batch leaves.
    return this.#underWay.isRecorded ? [persist('records', 'now'), ...effects] : effects;
  }

  #submit(batch: UnderWay, replacesLeader: boolean): SumEffect[] {
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    const command = this.#command(batch);
    return [submit(this.#environment, this.#replica, batch, command, { replacesLeader, release })];
  }

  #command({ number, amount }: Gathering): SumBatch {
    return { type: 'sum', origin: this.#environment.self, number, amount };
  }

  /** Answers the increments whose deadline is not after `now`. */
  #giveUp(now: number): SumEffect[] {
    const isOver = ({ deadline }: Increment) => deadline <= now;
    const batches = [this.#underWay, this.#open]
      .filter((batch) => batch !== null)
      .filter(({ increments }) => increments.some(isOver));
    if (batches.length === 0) return [];
    const refuses = this.#environment.minority === 'reject';
    return batches.flatMap((batch) => (refuses ? this.#refuse(batch, now) : this.#record(batch, now)));
  }

  #record(batch: Gathering, now: number): SumEffect[] {
    const isOver = ({ deadline }: Increment) => deadline <= now;
    const over = batch.increments.filter(isOver);
    batch.isRecorded = true;
    batch.increments = batch.increments.filter((increment) => !isOver(increment));
    const { number } = batch;
    const replies = over.map(({ request, amount }) =>
      reply(request, { type: 'recorded', number, amount }, 'after flush'),
    );
    return [persist('records', 'now'), ...replies];
  }

  /**
   * Refuses increments that have not left, and takes back their amounts. Increments that have left may be
   * counted later: their answer is `unknown`, once their time is up.
   */
  #refuse(batch: Gathering, by: number): SumEffect[] {
    const hasLeft = batch === this.#underWay;
    const now = hasLeft ? this.#environment.now : by;
    const isOver = ({ deadline }: Increment) => deadline <= now;
    const over = batch.increments.filter(isOver);
    if (over.length === 0) return [];
    let takenBack = 0n;
    const rest: Increment[] = [];
    for (const one of batch.increments) {
      if (!isOver(one)) rest.push({ ...one, runningSum: one.runningSum - takenBack });
      else if (!hasLeft) takenBack += one.amount;
    }
    batch.increments = rest;
    const { number } = batch;
    if (hasLeft)
      return over.map(({ request, amount }) => reply(request, { type: 'unknown', number, amount }));
    batch.amount -= takenBack;
    if (rest.length === 0 && !batch.isRecorded) this.#open = null;
    // Another increment may have made them durable.
    const release = batch.isRecorded ? 'after flush' : 'immediately';
    const refused = over.map(({ request }) => reply(request, { type: 'refused' }, release));
    return batch.isRecorded ? [persist('records', 'now'), ...refused] : refused;
  }
}
