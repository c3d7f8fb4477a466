import { OPERATIONS_PER_BATCH } from '../limits.ts';
import { type Effect, observe, reply } from '../paxos/effects.ts';
import { type Environment, earlier, majorityAlive } from '../paxos/environment.ts';
import type { ReadReply } from '../paxos/reader.ts';
import type { Replica } from '../paxos/replica.ts';
import { type Delivery, submit } from './delivery.ts';
import type { CounterShape } from './machine.ts';
import {
  applyAll,
  applyOperation,
  createsNothing,
  isReadOnly,
  NOTHING,
  type Operation,
  type OperationResult,
  setsExpiry,
} from './operation.ts';
import {
  type AppliedBatch,
  type BatchNumber,
  type CounterState,
  compareNumbers,
  dependsOnTime,
  lastAppliedBatch,
  valueIn,
} from './state.ts';
import { StolenIdentity } from './stolen-identity.ts';

/** The result of one step. */
export type OperationReply =
  /** A chosen state includes the step, or its refusal. `time`: when it was applied, in milliseconds since 1970. */
  | ({
      readonly type: 'applied';
      readonly result: OperationResult;
      readonly slot: number;
      readonly time: number;
    } & Share)
  /** The step changes nothing, so a linearizable read answered it: `result` is `step` applied to that state at `time`. */
  | {
      readonly type: 'applied';
      readonly result: OperationResult;
      readonly slot: number;
      readonly step: Operation;
      readonly time: number;
    }
  /** The step may be taken once, or not at all. */
  | ({ readonly type: 'operation unknown' } & Share)
  /** No majority could be reached. The step will not be taken. */
  | { readonly type: 'operation rejected' };

/** The batch of a step, and the step's place in it, from 0 on. */
interface Share {
  readonly number: BatchNumber;
  readonly place: number;
}

/** A step whose client waits for the answer. */
interface Request {
  readonly request: number;
  readonly step: Operation;
  readonly deadline: number;
  /** False if the next request belongs to the same transaction, which a batch must not split. */
  readonly isLast: boolean;
  /** `reading` once a read round has begun for it, and `read` if that round showed that it needs a write after all. */
  stage: 'new' | 'reading' | 'read';
}

/** The request number of the origin's own reads. Clients' numbers start at 1. */
const OWN_READ = 0;

interface UnderWay extends Delivery {
  readonly number: BatchNumber;
  readonly steps: readonly Operation[];
  /** The requests that are not answered yet, each with the place of its step. */
  waiting: readonly (readonly [number, Request])[];
  readonly sealedAt: number;
}

export type OperationEffect = Effect<CounterShape, OperationReply>;

/**
 * Gathers this node's steps of one counter, and seals them in a batch when no other is under way. Steps are never recorded
 * for later: without a majority no node knows whether they are within their bounds.
 *
 * Even a rejected step is part of the chosen state, and would create a record on every node. So a batch that probably changes
 * nothing is tried against a linearizable read first, which writes nothing. Later steps wait behind it, to keep their order.
 */
export class OperationBatcher {
  readonly #environment: Environment & { readonly commitTimeout: number };
  readonly #replica: Replica<CounterShape>;
  #open: Request[] = [];
  #underWay: UnderWay | null = null;
  #isReading = false;

  constructor(environment: Environment & { readonly commitTimeout: number }, replica: Replica<CounterShape>) {
    this.#environment = environment;
    this.#replica = replica;
  }

  get busy(): boolean {
    return this.#open.length > 0 || this.#underWay !== null;
  }

  get alarm(): number | null {
    const batch = this.#underWay;
    const resend = batch !== null && majorityAlive(this.#environment) ? batch.resendAt : null;
    const first = batch === null ? this.#open[0] : batch.waiting[0]?.[1];
    return earlier(resend, first?.deadline ?? null);
  }

  /**
   * Queues one step. The steps of a transaction must be queued back to back, with `isLast` only on the final one, and
   * be at most OPERATIONS_PER_BATCH. They share a deadline and a batch, so they are applied, rejected or timed out together.
   */
  take(request: number, step: Operation, isLast: boolean): void {
    const deadline = this.#environment.now + this.#environment.commitTimeout;
    this.#open.push({ request, step, deadline, isLast, stage: 'new' });
  }

  /** Ends a turn: seals the open steps. Without a majority, it refuses them. */
  turn(): OperationEffect[] {
    if (this.#open.length === 0) return [];
    if (!majorityAlive(this.#environment)) return this.#refuse(Infinity);
    if (this.#underWay !== null || this.#isReading) return [];
    const { now, incarnation } = this.#environment;
    const size = this.#open.findLastIndex(({ isLast }, at) => isLast && at < OPERATIONS_PER_BATCH) + 1;
    if (this.#readsFirst(size)) return [];
    const requests = this.#open.splice(0, size);
    this.#underWay = {
      number: { incarnation, sequence: this.#environment.nextSequence() },
      waiting: [...requests.entries()],
      steps: requests.map(({ step }) => step),
      sealedAt: now,
      leftTo: null,
      awaited: null,
      resendAt: now,
      tries: 0,
    };
    return [this.#submit(this.#underWay, false)];
  }

  /** Begins a read for the first `size` open steps if they may all turn out to change nothing. */
  #readsFirst(size: number): boolean {
    const { chosen } = this.#replica;
    const isUnknown = chosen === null;
    const mayChange = ({ step, stage }: Request, at: number) =>
      at < size &&
      (stage === 'read' ||
        !(isReadOnly(step) || (isUnknown && createsNothing(step, this.#environment.time))));
    if (this.#open.some(mayChange)) return false;
    if (chosen !== null && isExpiring(chosen.state, this.#environment.time)) return false;
    const requests = this.#open.slice(0, size);
    for (const request of requests) request.stage = 'reading';
    this.#isReading = true;
    const deadline = Math.max(...requests.map((request) => request.deadline));
    this.#replica.step({ type: 'read', request: OWN_READ, all: false, deadline });
    return true;
  }

  /** Looks for the result of this origin's read among the counter's `effects`, and adds what follows from it. */
  afterRead<E extends Effect<CounterShape, { readonly type: string }>>(
    effects: E[],
  ): (E | OperationEffect)[] {
    if (!this.#isReading) return effects;
    const own = effects.findIndex((effect) => effect.type === 'reply' && effect.request === OWN_READ);
    const read = effects[own];
    if (read?.type !== 'reply') return effects;
    // Behind the other replies of that read round, which a trace lists back to back.
    let end = own + 1;
    while (effects[end]?.type === 'reply') end += 1;
    const answers = this.#answerFrom(read.reply as ReadReply<CounterShape>);
    return [...effects.slice(0, end), ...answers, ...this.turn(), ...effects.slice(end)];
  }

  #answerFrom(read: ReadReply<CounterShape>): OperationEffect[] {
    this.#isReading = false;
    // The read has the latest of their deadlines, so all of its steps have timed out.
    if (read.type !== 'read') return this.#refuse(this.#environment.now);
    const { vote } = read;
    const requests = this.#open.filter(({ stage }) => stage === 'reading');
    const isTimed = dependsOnTime(vote?.state) || requests.some(({ step }) => setsExpiry(step));
    const changesNothing =
      vote === null
        ? requests.every(({ step }) => createsNothing(step, read.time))
        : !isExpiring(vote.state, read.time) && requests.every(({ step }) => isReadOnly(step));
    if (!changesNothing || (isTimed && !read.isSynchronized)) {
      for (const request of requests) request.stage = 'read';
      return [];
    }
    this.#open.splice(0, requests.length);
    const [value, slot] = vote === null ? [NOTHING, 0] : [valueIn(vote.state), vote.slot];
    // The TTL may have been set after the round began.
    const time = Math.max(read.time, value.period?.from ?? 0);
    return requests.map(({ request, step }) =>
      reply(request, { type: 'applied', result: applyOperation(value, step, time), slot, step, time }),
    );
  }

  tick(): OperationEffect[] {
    const { now } = this.#environment;
    const effects = this.#refuse(now);
    const batch = this.#underWay;
    if (batch === null) return effects;
    const { number } = batch;
    for (const [place, { request, deadline }] of batch.waiting)
      if (deadline <= now) effects.push(reply(request, { type: 'operation unknown', number, place }));
    batch.waiting = batch.waiting.filter(([, { deadline }]) => deadline > now);
    if (batch.waiting.length === 0) {
      // No client waits for it any more. Once a later batch is counted, this one can no longer be.
      this.#underWay = null;
      return [...effects, ...this.turn()];
    }
    if (now < batch.resendAt || !majorityAlive(this.#environment)) return effects;
    if (batch.leftTo !== null) effects.push(observe({ type: 'unanswered', leader: batch.leftTo }));
    const tries = batch.tries;
    batch.tries += 1;
    batch.awaited = null;
    return [...effects, this.#submit(batch, tries > 0)];
  }

  /** A node became suspected or came back. The batch may have to go another way. */
  liveness(): OperationEffect[] {
    const effects = this.#underWay === null ? [] : [this.#submit(this.#underWay, false)];
    return [...effects, ...this.turn()];
  }

  /** Handles a chosen state. Throws if it includes a batch that this node has not sent. */
  learn(state: CounterState, slot: number): OperationEffect[] {
    const { self, incarnation, lastSequence } = this.#environment;
    const counted = lastAppliedBatch(state, self);
    if (counted === null) return [];
    const last = { incarnation, sequence: lastSequence };
    if (compareNumbers(counted.number, last) > 0) throw new StolenIdentity(self, counted.number, last);
    return this.counted(counted, slot);
  }

  /** Works out the result of each step of the batch under way. */
  counted({ number, before, time }: AppliedBatch, slot: number): OperationEffect[] {
    const batch = this.#underWay;
    if (batch === null || compareNumbers(batch.number, number) !== 0) return [];
    this.#underWay = null;
    const { results } = applyAll(before, batch.steps, time);
    const replies = batch.waiting.flatMap(([place, { request }]) => {
      const result = results[place];
      return result === undefined
        ? []
        : [reply(request, { type: 'applied', result, slot, time, number, place })];
    });
    const ticks = this.#environment.now - batch.sealedAt;
    return [observe({ type: 'settled', ticks }), ...replies, ...this.turn()];
  }

  #submit(batch: UnderWay, replacesLeader: boolean) {
    const { number, steps } = batch;
    const command = { origin: this.#environment.self, number, steps };
    return submit(this.#environment, this.#replica, batch, command, {
      replacesLeader,
      release: 'immediately',
    });
  }

  /** Refuses the steps that have not left and whose deadline is not after `now`. */
  #refuse(now: number): OperationEffect[] {
    const over = this.#open.filter(({ deadline }) => deadline <= now);
    if (over.length > 0) this.#open = this.#open.filter(({ deadline }) => deadline > now);
    return over.map(({ request }) => reply(request, { type: 'operation rejected' }));
  }
}

/** Whether the counter has expired but `state` doesn't say so yet. That has to be committed before any client sees it. */
function isExpiring({ steps }: CounterState, time: number): boolean {
  return steps?.period != null && time >= steps.period.ends;
}
