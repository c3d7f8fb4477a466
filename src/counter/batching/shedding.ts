import { present } from '../../base/assert.ts';
import { KEYS_PER_BATCH, OPERATIONS_PER_BATCH, TICK_MS } from '../../base/limits.ts';
import { majorityAlive } from '../../consensus/paxos/environment.ts';
import type { OriginContext } from '../../consensus/register/delivery.ts';
import { boundsIn } from '../operation.ts';
import type { OperationReply } from './operation-reply.ts';
import {
  type KeyedRequest,
  keyedTimeoutOf,
  type QueuedOperation,
  type QueuedRequest,
  type RequestQueue,
} from './requests.ts';
import type { SentBatch } from './sent-batch.ts';

/**
 * In commit timeouts: how long adds with a key may wait once their counter is overloaded. That ends when none has waited so long for
 * `calm`, or after `longest`, because the retries of a pool of workers could keep it up forever.
 */
export const SHORT_QUEUE = { wait: 1 / 4, calm: 1, longest: 10 };

/**
 * Sheds the operations that one counter can't commit in time.
 *
 * A counter commits one batch per round trip, so it can be overloaded on an idle node. It would then send every operation just
 * before its deadline, and apply it after reporting a timeout.
 */
export class Shedder {
  readonly #context: OriginContext<OperationReply>;
  /** The tick at which the previous batch was sealed, and how many it took to commit. */
  #lastSealedAt = 0;
  #lastTicks = 0;
  /** The tick at which the queue of operations with a key was last full, and the one until which it is kept short. */
  #fullAt = 0;
  #shortUntil = 0;

  constructor(context: OriginContext<OperationReply>) {
    this.#context = context;
  }

  /** Call this when `batch` has committed. It rejects the operations that have less than twice the time left that the batch's own needed. */
  committed(batch: SentBatch, queue: RequestQueue<QueuedOperation>, keyed: RequestQueue<KeyedRequest>): void {
    const { now, expiredBy } = this.#context.environment;
    const ticks = now - batch.sealedAt;
    // One slow batch, as in a failover, says nothing about the next.
    const needed = 2 * (1 + Math.min(ticks, this.#lastTicks));
    this.#lastTicks = ticks;
    this.#lastSealedAt = batch.sealedAt;
    if ((queue.deadline ?? Infinity) <= expiredBy + needed)
      this.#shed(
        queue,
        OPERATIONS_PER_BATCH,
        (queued, previous) => queued.deadline <= expiredBy + needed && isAlone(queued, previous),
      );
    if (keyed.items.length > KEYS_PER_BATCH)
      this.#shedKeyed(keyed, needed * (1 + (batch.keyed[0]?.deferrals ?? 0)));
  }

  /**
   * The reply to an operation that has timed out in the queue, where it arrived at the tick `since`. If a batch has committed that had no
   * room for it, the majority is not to blame.
   */
  rejection(since: number): OperationReply {
    const isShed = since < this.#lastSealedAt && majorityAlive(this.#context.environment);
    return isShed ? { type: 'operation rejected', isShed } : { type: 'operation rejected' };
  }

  /**
   * Clients retry these at other nodes before they time out here, so a full queue would commit only abandoned attempts.
   * Once it has filled up, it is therefore kept short for a while (Maurer, "Fail at Scale", section "Controlled Delay").
   */
  #shedKeyed(queue: RequestQueue<KeyedRequest>, needed: number): void {
    const { now, expiredBy, time, commitTimeout } = this.#context.environment;
    // Timeouts are suspended.
    if (expiredBy < now) return;
    const first = present(queue.items[0], 'a queued operation');
    const waitOf = ({ queuedAt }: KeyedRequest) => (time - queuedAt) / TICK_MS;
    const timeout = keyedTimeoutOf(commitTimeout);
    const [longest, limit] = [waitOf(first), SHORT_QUEUE.wait * timeout];
    // After a stall, requests are old too, but their queue drains quickly.
    const isFull = longest >= timeout - needed && (queue.items.length / KEYS_PER_BATCH) * needed >= timeout;
    if (isFull) this.#fullAt = now;
    if (isFull || (now < this.#shortUntil && longest >= limit))
      this.#shortUntil = Math.min(
        now + SHORT_QUEUE.calm * timeout,
        this.#fullAt + SHORT_QUEUE.longest * timeout,
      );
    const isLate = (one: KeyedRequest) =>
      one.deadline <= now + needed || (now < this.#shortUntil && waitOf(one) >= limit);
    if (isLate(first)) this.#shed(queue, KEYS_PER_BATCH, (one) => one.sent === null && isLate(one));
  }

  /** Rejects the adds and new holds that `mayShed` selects. The last `spared` of `queue` stay, so that the next batch is still full. */
  #shed<R extends QueuedRequest>(
    queue: RequestQueue<R>,
    spared: number,
    mayShed: (queued: R, previous: R | undefined) => boolean,
  ): void {
    const { items } = queue;
    // The others finish work that was already admitted, such as a commit, or come from operators.
    const isShed = (queued: R, at: number) =>
      at < items.length - spared && mayShed(queued, items[at - 1]) && boundsIn(queued.operation) !== null;
    for (const { request } of queue.remove(isShed))
      this.#context.effects.reply(request, { type: 'operation rejected', isShed: true });
  }
}

/** Whether it is not part of a transaction. */
function isAlone({ isLast }: QueuedOperation, previous: QueuedOperation | undefined): boolean {
  return isLast && previous?.isLast !== false;
}
