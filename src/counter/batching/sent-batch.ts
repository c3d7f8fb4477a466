import { present } from '../../base/assert.ts';
import type { NodeId, VoteId } from '../../consensus/paxos/ballot.ts';
import { earlier } from '../../consensus/paxos/environment.ts';
import type { Delivery, OriginContext } from '../../consensus/register/delivery.ts';
import type { KeyVerdict } from '../entries/keys.ts';
import { applyOperation, reserves } from '../operation.ts';
import { isTransient } from '../result.ts';
import type { AppliedBatch, OperationBatch } from '../state/state.ts';
import { type OperationReply, type Position, replyTo } from './operation-reply.ts';
import type { KeyedRequest, QueuedOperation } from './requests.ts';
import type { ResolvedBatch } from './resolve.ts';

/** A batch of operations on its way to the leader, and the clients that wait for it. */
export class SentBatch implements Delivery {
  readonly command: OperationBatch;
  /** One per operation of the command. */
  readonly requests: readonly QueuedOperation[];
  readonly keyed: readonly KeyedRequest[];
  readonly sealedAt: number;
  awaited: NodeId | null = null;
  resendAt: number;
  tries = 0;
  readonly #context: OriginContext<OperationReply>;
  readonly #isProtected: boolean;
  /** How many requests of each list have timed out. They are always the first ones, because deadlines follow arrival order. */
  #timedOut = 0;
  #keyedTimedOut = 0;

  constructor(
    context: OriginContext<OperationReply>,
    { command, isProtected }: ResolvedBatch,
    requests: readonly QueuedOperation[],
    keyed: readonly KeyedRequest[],
  ) {
    this.#context = context;
    this.command = command;
    this.#isProtected = isProtected;
    this.requests = requests;
    this.keyed = keyed;
    this.sealedAt = context.environment.now;
    this.resendAt = this.sealedAt;
  }

  /** The tick at which the next client times out, or null if none is waiting. */
  get deadline(): number | null {
    return earlier(
      this.requests[this.#timedOut]?.deadline ?? null,
      this.keyed[this.#keyedTimedOut]?.deadline ?? null,
    );
  }

  /** The requests whose clients are still waiting. */
  get waiting(): Pick<SentBatch, 'requests' | 'keyed'> {
    return { requests: this.requests.slice(this.#timedOut), keyed: this.keyed.slice(this.#keyedTimedOut) };
  }

  /** Replies to the requests whose deadline has passed. The batch may still be applied, so their outcome is unknown. */
  timeOut(): void {
    const { environment, effects } = this.#context;
    const { number } = this.command;
    const { requests, keyed } = this.waiting;
    for (const { request, deadline } of requests) {
      if (deadline > environment.expiredBy) break;
      effects.reply(request, { type: 'operation unknown', number, position: this.#timedOut });
      this.#timedOut += 1;
    }
    for (const { request, deadline } of keyed) {
      if (deadline > environment.expiredBy) break;
      const position = this.requests.length + this.#keyedTimedOut;
      effects.reply(request, { type: 'operation unknown', number, position });
      this.#keyedTimedOut += 1;
    }
  }

  /**
   * Replies to the operations without a key. A state records only the value before the batch, so this applies them again to get
   * their results. Returns whether one of them has conflicted, and has reserved the next vote for its retry.
   */
  answer({ number, before, time }: AppliedBatch, vote: VoteId): boolean {
    let value = before;
    let isReserved = false;
    for (let position = 0; position < this.requests.length; position += 1) {
      const { request } = present(this.requests[position], 'a sent request');
      const operation = present(this.command.operations[position], 'its operation');
      const result = applyOperation(value, operation, time);
      value = result.value;
      if (position < this.#timedOut) continue;
      const reply = { type: 'applied', result, slot: vote, time, number, position } as const;
      this.#context.effects.reply(request, replyTo(operation, reply, this.#isProtected));
      isReserved ||= reserves(operation) && result.type === 'not met';
    }
    return isReserved;
  }

  /** Replies to the operations with a key that have a verdict. Returns the others, whose keys make it safe to send them again. */
  answerKeyed(verdicts: readonly KeyVerdict[], vote: VoteId): KeyedRequest[] {
    const { number } = this.command;
    const unanswered: KeyedRequest[] = [];
    for (let at = this.#keyedTimedOut; at < this.keyed.length; at += 1) {
      const keyed = present(this.keyed[at], 'a sent request');
      const verdict = verdicts[at];
      const position = this.requests.length + at;
      if (verdict === undefined) {
        keyed.sent = { number, position };
        keyed.deferrals += 1;
        unanswered.push(keyed);
        continue;
      }
      const operation = present(this.command.keyed[at], 'its operation');
      const reply = keyedReply(verdict, keyed.time, vote, { number, position });
      this.#context.effects.reply(keyed.request, replyTo(operation, reply, this.#isProtected));
    }
    return unanswered;
  }
}

function keyedReply(
  verdict: KeyVerdict,
  startedAt: number,
  slot: VoteId,
  { number, position }: Position,
): OperationReply {
  if (typeof verdict === 'string') return { type: 'key error', error: verdict, number, position };
  const { result, time, isReplay } = verdict;
  const reply = { type: 'applied', result, slot, time, startedAt, isReplay, number, position } as const;
  return !isReplay && isTransient(result) ? { ...reply, isUndecided: true } : reply;
}
