/** One node: its health, and the attempts that are waiting to be sent to it, alone or in batches. */

import { AdaptiveTimeout } from './adaptive-timeout.ts';
import { Backlog } from './backlog.ts';
import type { Clock, Timer } from './clock.ts';
import { ConcurrencyLimit, Congestion } from './concurrency-limit.ts';
import { type Destination, Exchange, type Item, type Sender } from './exchange.ts';
import type { Lane } from './lane.ts';
import {
  BATCH_RETRY_MS,
  BATCHES_IN_FLIGHT,
  COOLDOWN_MS,
  LEADER_MS,
  LEADER_REQUESTS,
  MAX_ATTEMPTS_IN_FLIGHT,
  MAX_BATCH,
  MAX_BATCH_DELAY_MS,
  MAX_BATCH_LENGTH,
  MAX_BATCHED_LENGTH,
  MAX_REQUESTS,
  MIN_ATTEMPT_MS,
} from './limits.ts';
import {
  codeOf,
  isHotCounter,
  isStale,
  noReply,
  overloadOf,
  PLAN_UNKNOWN,
  type Reply,
  type ReplyHeaders,
  type Request,
} from './reply.ts';
import { RetryBudget } from './retry-budget.ts';
import { type Streamed, type Transport, transportTo } from './transport.ts';

export interface Attempt {
  /** It may change while the attempt is queued. */
  node: Node;
  /** Counts from when the request is sent. */
  readonly timeoutMs: number;
  /** When the whole call times out, on the monotonic clock. */
  readonly deadline: number;
  /** Decides whether it has waited too long to be sent. */
  readonly lane?: Lane | undefined;
  isLate?: boolean;
  /** When it was sent, and the lane's latest latency at that time. */
  sentAt?: number | undefined;
  earlierMs?: number;
  /** Set once the node has rejected it as overloaded. */
  isShed?: boolean;
  /** Set while it counts toward the node's concurrency limit. */
  isLimited?: boolean;
}

/** What the nodes of one client share. */
interface Shared {
  readonly budget?: RetryBudget;
  readonly congestion?: Congestion;
  readonly healthyNodes?: () => readonly Node[];
  /** Resolves with how much longer an attempt may take. */
  readonly onTimeout?: ((node: Node) => Promise<number>) | undefined;
}

interface Queued {
  readonly attempt: Attempt;
  readonly sender: Sender;
  readonly since: number;
  readonly resolve: (reply: Reply) => void;
}

/** The reply to an attempt that left the queue without being sent. */
export const NOT_SENT = noReply('the request was queued behind others', false);

const PARTIAL_FAILURES = [PLAN_UNKNOWN, 'too-many-keys', 'disk-full'];

export class Node implements Destination {
  readonly clock: Clock;
  readonly url: string;
  readonly headers: Request['headers'];
  readonly transport: Transport;
  /** After a failure, the node is tried last until this time. 0 if the node is healthy. */
  cooldownUntil = 0;
  /** Whether that failure was the node's own 503, which leaves no doubt, and may concern only some requests. */
  isRejecting = false;
  /** After returning stale data, the node is tried after the healthy ones until this time. */
  staleUntil = 0;
  /** After shedding a request, the node is tried after those with room until this time, which its Retry-After sets. */
  overloadedUntil = 0;
  /** After serving a batch or many requests as the leader, the node is tried first for writes until this time. */
  leaderUntil = 0;
  /** Its round trip to its farthest peer, as of its latest 200. Null before that, and after it has failed a survey. */
  farthestMs: number | null = null;
  /** As of its latest 200. Within a data center, only the response to a batch or a sequence reports it. */
  isLeader = false;
  readonly adaptiveTimeout: AdaptiveTimeout | null;
  readonly #budget: RetryBudget;
  readonly #healthyNodes: () => readonly Node[];
  /** For `#batchable`, except urgent attempts, which nodes don't shed. */
  readonly #concurrency: ConcurrencyLimit;
  readonly #batchable = new Backlog<Queued>(MAX_BATCH);
  readonly #alone = new Backlog<Queued>(1);
  /** When the newest attempt that it has served was sent. */
  #servedSentAt = -Infinity;
  /** How many responses it has sent as the leader, and since when. */
  #led = { requests: 0, since: 0 };
  /** No batches are sent until this time. Its proxy may allow them by then. */
  #aloneUntil = 0;
  /** It takes no backlog of other nodes until this time. Its quick rejections would always leave room for more. */
  #partialFailureUntil = 0;
  /** What is in flight. Attempts that have timed out don't count, or they could block a node that is back. */
  readonly #batches = new Set<Exchange>();
  readonly #singles = new Set<Exchange>();
  #attempts = 0;
  /** The requests that the next batch waits for. One leaves with its first reply, because the rest may be slow. */
  readonly #ahead = new Set<Exchange>();
  #timer: Timer | undefined;
  #isScheduled = false;

  constructor(
    clock: Clock,
    url: string,
    headers: Request['headers'],
    given: typeof fetch | undefined,
    {
      budget = new RetryBudget(clock),
      congestion = new Congestion(clock),
      healthyNodes = () => [],
      onTimeout,
    }: Shared = {},
  ) {
    this.adaptiveTimeout = onTimeout
      ? new AdaptiveTimeout(clock, { farthestMs: () => this.farthestMs ?? 0, extraMs: () => onTimeout(this) })
      : null;
    this.clock = clock;
    this.url = url;
    this.headers = headers;
    this.transport = transportTo(url, given);
    this.#budget = budget;
    this.#concurrency = new ConcurrencyLimit(congestion);
    this.#healthyNodes = healthyNodes;
  }

  /** The attempts that are queued or in flight. */
  get load(): number {
    return this.#attempts + this.#batchable.length + this.#alone.length;
  }

  /**
   * Never rejects. A network failure is returned as a Reply with status 0.
   *
   * @param since The attempt goes ahead of those that were queued after this time.
   */
  send(attempt: Attempt, sender: Sender, since = this.clock.monotonic()): Promise<Reply> {
    // A batch that was turned away doesn't count as sent.
    attempt.sentAt = undefined;
    return new Promise((resolve) => {
      (sender.isBatchable ? this.#batchable : this.#alone).push(
        { attempt, sender, since, resolve },
        sender.isUrgent,
      );
      this.#schedule();
    });
  }

  /** Calls `done` at most once, and returns a function that aborts the request. It bypasses the queues. */
  askIfReady(done: (isReady: boolean) => void): () => void {
    let status = 0;
    let finish = (isReady: boolean) => {
      finish = () => {};
      done(isReady);
    };
    const head = (received: number, headers: ReplyHeaders) => {
      if (received === 200) this.served(headers);
      status = received;
      return false;
    };
    const receiver = { head, text() {}, end: () => finish(status === 200), fail: () => finish(false) };
    try {
      return this.transport.send({ method: 'GET', path: '/readyz', headers: this.headers }, receiver);
    } catch {
      finish(false);
      return () => {};
    }
  }

  /** Starts a request whose response is a stream. If `signal` aborts because `caller` did, the node hasn't failed. */
  async open(
    attempt: Attempt,
    request: Request,
    signal: AbortSignal,
    caller?: AbortSignal,
  ): Promise<Streamed> {
    try {
      const headers = { ...request.headers, ...this.headers };
      const response = await this.transport.open({ ...request, headers }, signal);
      // Streams have limits of their own, so a node that rejects one may well serve other calls.
      const mayBeFull = codeOf(response.headers) === 'unavailable' && overloadOf(response.headers) === null;
      if (!mayBeFull) this.observe(attempt, response.status, response.headers);
      return response;
    } catch (error) {
      if (!caller?.aborted) this.coolDown();
      throw error;
    }
  }

  served(headers: ReplyHeaders): void {
    this.farthestMs = Number(headers.get('Quorate-Distance-Ms')) || 0;
    this.isLeader = headers.get('Quorate-Leader') !== null;
    if (!this.isLeader || ++this.#led.requests < LEADER_REQUESTS) return;
    const now = this.clock.monotonic();
    if (now - this.#led.since < LEADER_MS) this.leaderUntil = now + LEADER_MS;
    this.#led = { requests: 0, since: now };
  }

  observe(attempt: Item['attempt'], status: number, headers: ReplyHeaders): void {
    const isServed = status > 0 && status < 500;
    const retryAfterMs = isServed ? null : overloadOf(headers);
    if (isServed) {
      this.#servedSentAt = Math.max(this.#servedSentAt, attempt.sentAt ?? 0);
      this.#budget.served();
      if (attempt.isLimited) this.#concurrency.served();
    } else if (retryAfterMs !== null) {
      if (attempt.isLimited && !isHotCounter(headers)) this.#concurrency.failed(true);
      attempt.isShed = true;
      this.overloadedUntil = this.clock.monotonic() + retryAfterMs;
    }
    // A node that sheds some requests, or lacks a plan or room for them, still serves the others.
    const isPartial = !isServed && PARTIAL_FAILURES.includes(codeOf(headers));
    if (isPartial) this.#partialFailureUntil = this.clock.monotonic() + COOLDOWN_MS;
    if (isServed || retryAfterMs !== null || isPartial) this.cooldownUntil = 0;
    else this.coolDown(status === 503 && headers.get('Quorate-Error') !== null);
    if (isStale(headers)) this.staleUntil = this.clock.monotonic() + COOLDOWN_MS;
  }

  coolDown(isRejecting = false): void {
    this.cooldownUntil = this.clock.monotonic() + COOLDOWN_MS;
    this.isRejecting = isRejecting;
  }

  timedOut({ attempt, timeoutMs }: Item, isSilent: boolean): void {
    if (attempt.isLimited) this.#concurrency.failed(false);
    this.coolDown();
    const isServing = this.#servedSentAt > this.clock.monotonic() - timeoutMs / 2;
    if (!isSilent || isServing) return;
    // The node seems to hang, so its backlog moves on to the next one.
    for (const { resolve } of [...this.#batchable.clear(), ...this.#alone.clear()]) resolve(NOT_SENT);
  }

  relieved(exchange: Exchange, { attempt }: Item): void {
    if (attempt.isLimited) this.#concurrency.inFlight -= 1;
    attempt.isLimited = false;
    this.#attempts -= 1;
    if (exchange.load === 0 && !this.#batches.delete(exchange)) this.#singles.delete(exchange);
    this.#ahead.delete(exchange);
    if (this.#batchable.length + this.#alone.length > 0) this.#schedule();
  }

  acceptedBatch(): void {
    this.leaderUntil = this.isLeader ? this.clock.monotonic() + LEADER_MS : 0;
  }

  rejectedBatch(): void {
    this.#aloneUntil = this.clock.monotonic() + BATCH_RETRY_MS;
  }

  /** Yields once, so that calls made in the same tick share a request. Unlike a timer, a test can't fake a promise. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    void Promise.resolve().then(this.#flush);
  }

  readonly #flush = (): void => {
    this.#isScheduled = false;
    const batchable = this.#batchable;
    if (this.clock.monotonic() < this.#aloneUntil)
      for (const one of batchable.clear()) this.#alone.push(one, one.sender.isUrgent);
    // These go first: they take at most MAX_REQUESTS of the attempts, whereas a backlog of batches takes all.
    while (this.#alone.length > 0 && this.#hasRoom(this.#singles))
      this.#start(this.#take(this.#alone, 1), this.#singles);
    while (batchable.length > 0 && this.#hasRoom(this.#batches)) {
      if (this.#shouldGather() || !(batchable.hasUrgent || this.#concurrency.fitsBatch(batchable.length)))
        break;
      const exchange = this.#start(this.#take(batchable, MAX_BATCH), this.#batches);
      if (exchange?.load) this.#ahead.add(exchange);
    }
    if (batchable.length > 0 && !this.#concurrency.fitsBatch(batchable.length)) this.#spill();
    if (batchable.length > 0 && this.#ahead.size > 0)
      this.#timer ??= this.clock.setTimeout(this.#stopWaiting, MAX_BATCH_DELAY_MS);
    else {
      this.clock.clear(this.#timer);
      this.#timer = undefined;
    }
  };

  /** Moves attempts to nodes that have room, because this one may be the only one that is overloaded. */
  #spill(): void {
    for (const node of this.#healthyNodes()) {
      if (node === this || node.#partialFailureUntil > this.clock.monotonic()) continue;
      for (const one of this.#batchable.takeLast(node.#concurrency.room - node.#batchable.length)) {
        one.attempt.node = node;
        node.#batchable.push(one);
        node.#schedule();
      }
    }
  }

  readonly #stopWaiting = (): void => {
    this.#timer = undefined;
    this.#ahead.clear();
    this.#flush();
  };

  /** A request costs as much as dozens of calls in it, so a small batch doesn't follow on the heels of a larger one. */
  #shouldGather(): boolean {
    const { length } = this.#batchable;
    if (length >= MAX_BATCH) return false;
    return this.#ahead.size >= BATCHES_IN_FLIGHT || [...this.#ahead].some(({ load }) => load > length);
  }

  #hasRoom(inFlight: ReadonlySet<Exchange>): boolean {
    return inFlight.size < MAX_REQUESTS && this.#attempts < MAX_ATTEMPTS_IN_FLIGHT;
  }

  /** Removes the attempts for one request from `queue`. */
  #take(queue: Backlog<Queued>, max: number): Item[] {
    const now = this.clock.monotonic();
    const items: Item[] = [];
    let length = 0;
    const hasLimit = queue === this.#batchable;
    while (items.length < max && length < MAX_BATCH_LENGTH) {
      const next = queue.shift(hasLimit && this.#concurrency.room <= 0);
      if (next === undefined) break;
      const { attempt, sender, resolve } = next;
      const { deadline, lane } = attempt;
      attempt.isLate = lane?.isLate(deadline, now, queue.last?.attempt.deadline ?? null) ?? false;
      // An attempt with no time left for a response would only make the outcome unknown.
      const request = attempt.isLate || deadline - now < MIN_ATTEMPT_MS ? null : sender.prepare();
      if (request === null) {
        resolve(NOT_SENT);
        continue;
      }
      queue.countSent();
      attempt.isLimited = hasLimit && !sender.isUrgent;
      if (attempt.isLimited) this.#concurrency.inFlight += 1;
      attempt.sentAt = now;
      attempt.earlierMs = lane?.latestMs ?? 0;
      const timeoutMs = Math.min(attempt.timeoutMs, deadline - now);
      const item = { attempt, request, timeoutMs, deadline, sender, resolve };
      const own =
        request.path.length + (request.body?.length ?? 0) + ((request.key ?? request.sequence)?.length ?? 0);
      // An oversized request could get a whole batch rejected.
      if (own > MAX_BATCHED_LENGTH) {
        this.#start([item], this.#singles);
        break;
      }
      items.push(item);
      length += own;
    }
    return items;
  }

  #start(items: readonly Item[], inFlight: Set<Exchange>): Exchange | null {
    if (items.length === 0) return null;
    const exchange = new Exchange(this, items);
    inFlight.add(exchange);
    this.#attempts += items.length;
    exchange.send();
    return exchange;
  }
}
