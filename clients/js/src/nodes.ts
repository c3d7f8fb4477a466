/** Node selection and failover. */
import { type Clock, sleep } from './clock.ts';
import { Congestion } from './concurrency-limit.ts';
import { Distances } from './distances.ts';
import { QuorateError } from './errors.ts';
import { whenTimedOut } from './exchange.ts';
import type { Lane } from './lane.ts';
import {
  ATTEMPT_TIMEOUT_MS,
  BACKOFF_MS,
  BUSY_ATTEMPTS,
  COOLDOWN_MS,
  MAX_ATTEMPT_FACTOR,
  MAX_BACKOFF_MS,
  MAX_BUDGET_PAUSE_MS,
  MIN_ATTEMPT_MS,
  PLAN_ATTEMPTS,
} from './limits.ts';
import { type Attempt, Node } from './node.ts';
import type { Reply, Request } from './reply.ts';
import { RetryBudget } from './retry-budget.ts';

export interface AttemptOptions {
  readonly signal?: AbortSignal | undefined;
  /** It passes through the leader wherever it is sent, and can be retried. */
  readonly isKeyedWrite?: boolean;
  /** The request can't be retried once it is sent, so it must not be the one that probes a node that has failed. */
  readonly isSingleShot?: boolean;
  /** Starts at the leader if it is known and near, which makes batches larger and saves the nodes a hop. */
  readonly prefersLeader?: boolean;
  /** Starts with the first URL that was given, as a command's user expects. */
  readonly keepsOrder?: boolean;
  /** Lets a backlog end the call early, until an attempt has been sent and not shed. */
  readonly lane?: Lane | undefined;
}

export class Nodes {
  readonly clock: Clock;
  readonly #nodes: readonly Node[];
  readonly #asGiven: readonly Node[];
  readonly #distances: Distances;
  readonly #attemptTimeoutMs: number;
  readonly #budget: RetryBudget;
  #readiness: Promise<boolean> | null = null;

  /**
   * Without `attemptTimeoutMs`, that timeout follows the distances. Without `fetcher`, each node uses the runtime's cheapest way
   * to send a request.
   */
  constructor(
    clock: Clock,
    urls: readonly string[],
    attemptTimeoutMs?: number,
    fetcher?: typeof fetch,
    token?: string,
  ) {
    this.clock = clock;
    this.#budget = new RetryBudget(clock);
    const headers = token === undefined ? {} : { Authorization: `Bearer ${token}` };
    const onTimeout =
      attemptTimeoutMs === undefined ? (node: Node) => this.#distances.onTimeout(node) : undefined;
    const shared = {
      budget: this.#budget,
      congestion: new Congestion(clock),
      healthyNodes: () => this.#healthy,
      onTimeout,
    };
    this.#asGiven = [...new Set(urls.map(baseOf))].map(
      (url) => new Node(clock, url, headers, fetcher, shared),
    );
    // Sort the URLs so that all clients agree on the order, however they were configured.
    this.#nodes = this.#asGiven.toSorted((a, b) => (a.url < b.url ? -1 : 1));
    this.#distances = new Distances(clock, this.#nodes);
    this.#attemptTimeoutMs = attemptTimeoutMs ?? ATTEMPT_TIMEOUT_MS;
  }

  /**
   * Yields the nodes to try for a counter, round after round, until `deadline`. All clients in a region start with the same
   * node, which lets it batch their writes. Hashing the name spreads counters across the near nodes.
   */
  async *attempts(name: string, deadline: number, options: AttemptOptions = {}): AsyncGenerator<Attempt> {
    const { signal, isSingleShot = false } = options;
    let { lane } = options;
    const start = this.clock.monotonic();
    this.#distances.onCall(start);
    const order = options.keepsOrder ? this.#asGiven : this.#orderFor(name, options, start);
    /** The node that has shed this call. While it is overloaded, each attempt is charged to the retry budget. */
    let busy = null as Node | null;
    for (let round = 0; ; round += 1) {
      const now = round === 0 ? start : this.clock.monotonic();
      // A call that has no time for a second attempt can't afford to be the probe either.
      if (isSingleShot || deadline - start < this.#attemptTimeoutMs + 2 * MIN_ATTEMPT_MS) this.#probe(now);
      let nodes = ranked(order, now);
      for (let at = 0; at < nodes.length; at += 1) {
        const node = nodes[at] as Node;
        const left = deadline - this.clock.monotonic();
        // An overloaded node has newer calls to serve, even if this client has none.
        const isLate = lane?.isLate(deadline, deadline - left, busy === null ? undefined : Infinity);
        // An attempt with no time left for a response would only make the outcome unknown.
        if (left < MIN_ATTEMPT_MS || isLate || signal?.aborted) return;
        // After the cooldown, only one request probes the node. The others keep avoiding it.
        if (node.cooldownUntil > 0) node.cooldownUntil = now + COOLDOWN_MS;
        // Double the timeout each round, so that retries don't add to the load of a slow cluster.
        const timeoutMs = Math.min(left, this.#attemptTimeoutMs * Math.min(2 ** round, MAX_ATTEMPT_FACTOR));
        const attempt: Attempt = {
          node,
          timeoutMs,
          deadline,
          lane,
          isLate: false,
          sentAt: undefined,
          earlierMs: 0,
          isShed: false,
          isLimited: false,
        };
        try {
          yield attempt;
        } finally {
          if (busy !== null && !attempt.isShed) this.#budget.refund();
          if (attempt.sentAt !== undefined && !attempt.isShed) {
            const end = this.clock.monotonic();
            if (end >= deadline) options.lane?.timedOut(end);
            lane?.record(end - attempt.sentAt, attempt.earlierMs ?? 0);
            lane = undefined;
          }
        }
        if (attempt.isLate) return;
        // If the attempt has moved, the two nodes swap their turns.
        if (attempt.node !== node) nodes = nodes.map((one) => (one === attempt.node ? node : one));
        if (attempt.isShed) busy = attempt.node;
        else if (busy !== null && busy.overloadedUntil <= this.clock.monotonic()) busy = null;
        if (busy !== null) break;
      }
      if (!(await backOff(this.clock, round, MAX_BACKOFF_MS, deadline, signal))) return;
      if (busy !== null && !(await this.#waitForBudget(busy, deadline, signal))) return;
    }
  }

  #orderFor(name: string, { isKeyedWrite, prefersLeader }: AttemptOptions, now: number): readonly Node[] {
    const { orders, far } = this.#distances;
    const distant = isKeyedWrite ? far.find(({ isLeader }) => isLeader) : undefined;
    if (distant !== undefined && this.#nodes.reduce((sum, { load }) => sum + load, 0) >= BUSY_ATTEMPTS)
      return [...new Set([distant, ...(orders[0] as readonly Node[])])];
    const leader = prefersLeader ? orders.findIndex((order) => (order[0] as Node).leaderUntil > now) : -1;
    return orders[leader >= 0 ? leader : hash(name) % orders.length] as readonly Node[];
  }

  /** Waits until a node has room or the Retry-After of `busy` has passed, and takes a retry from the budget. False if time is up. */
  async #waitForBudget(busy: Node, deadline: number, signal?: AbortSignal): Promise<boolean> {
    const retryAt = busy.overloadedUntil;
    for (let round = 0; ; round += 1) {
      const now = this.clock.monotonic();
      const isDue = now >= retryAt || this.#nodes.some((node) => penaltyOf(node, now) === 0);
      if (isDue && this.#budget.take()) return true;
      if (!(await backOff(this.clock, round, MAX_BUDGET_PAUSE_MS, deadline, signal))) return false;
    }
  }

  /** Checks in the background whether the nodes whose cooldown has ended are back. */
  #probe(now: number): void {
    for (const node of this.#nodes) {
      if (node.cooldownUntil === 0 || node.cooldownUntil > now) continue;
      node.cooldownUntil = now + COOLDOWN_MS;
      const attempt = { node, counter: '', timeoutMs: this.#attemptTimeoutMs, deadline: node.cooldownUntil };
      void this.request(attempt, { method: 'GET', path: '/readyz', headers: {} });
    }
  }

  /** Asks all nodes at once, ahead of their queues, and waits for at most one attempt's timeout. Never rejects. */
  isAnyReady(): Promise<boolean> {
    this.#readiness ??= this.#askIfReady().finally(() => {
      this.#readiness = null;
    });
    return this.#readiness;
  }

  #askIfReady(): Promise<boolean> {
    return new Promise((resolve) => {
      let left = this.#nodes.length;
      const finish = (isReady: boolean) => {
        resolve(isReady);
        for (const cancel of cancels.splice(0)) cancel();
      };
      const cancels = [whenTimedOut(this.clock, this.#attemptTimeoutMs, Infinity, () => finish(false))];
      for (const node of this.#nodes)
        cancels.push(node.askIfReady((isReady) => (isReady || --left === 0) && finish(isReady)));
    });
  }

  get size(): number {
    return this.#nodes.length;
  }

  /** Nearest first. */
  get #healthy(): readonly Node[] {
    const now = this.clock.monotonic();
    return (this.#distances.orders[0] as readonly Node[]).filter(
      (node) => node.cooldownUntil === 0 && penaltyOf(node, now) === 0,
    );
  }

  /** Whether some node has neither failed nor reported stale data. */
  get hasHealthy(): boolean {
    const now = this.clock.monotonic();
    return this.#nodes.some(({ cooldownUntil, staleUntil }) => cooldownUntil === 0 && staleUntil <= now);
  }

  /** Whether the nodes of these attempts, which lacked a plan, leave no healthy node that may have it. */
  isPlanMissing(lacking: readonly Node[]): boolean {
    if (new Set(lacking).size < 2 && lacking.length < PLAN_ATTEMPTS) return false;
    return this.#nodes.every((node) => node.cooldownUntil > this.clock.monotonic() || lacking.includes(node));
  }

  /** Sends a request on its own. Never rejects: a network failure is returned as a Reply with status 0. */
  request(attempt: Attempt, request: Request): Promise<Reply> {
    return attempt.node.send(attempt, { isBatchable: false, prepare: () => request });
  }
}

/** 0 for a healthy node, and then overloaded, stale, rejecting and otherwise failed ones. Of the last two, the earliest failure comes first. */
function penaltyOf({ cooldownUntil, isRejecting, staleUntil, overloadedUntil }: Node, now: number): number {
  if (cooldownUntil > now) return cooldownUntil + (isRejecting ? 0 : COOLDOWN_MS);
  return staleUntil > now ? 2 : Number(overloadedUntil > now);
}

function ranked(order: readonly Node[], now: number): readonly Node[] {
  const penalty = (node: Node) => penaltyOf(node, now);
  return order.some(penalty) ? order.toSorted((one, other) => penalty(one) - penalty(other)) : order;
}

/** Pauses with exponential backoff and jitter. False if no attempt can follow. */
async function backOff(
  clock: Clock,
  round: number,
  maxMs: number,
  deadline: number,
  signal?: AbortSignal,
): Promise<boolean> {
  const left = deadline - clock.monotonic();
  if (left < 2 * MIN_ATTEMPT_MS) return false;
  const pause = Math.min(BACKOFF_MS * 2 ** round, maxMs) * (0.5 + Math.random() / 2);
  await sleep(clock, Math.min(pause, left / 2), signal);
  return !signal?.aborted;
}

function baseOf(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  const isBase =
    url !== null && /^https?:$/.test(url.protocol) && url.search + url.hash + url.username === '';
  if (isBase) return url.href.replace(/\/+$/, '');
  throw new QuorateError(
    'invalid-argument',
    `a node must be a URL such as http://10.0.0.1:7777; got ${JSON.stringify(text)}`,
  );
}

/** FNV-1a over UTF-16 code units. */
function hash(text: string): number {
  let value = 0x811c_9dc5;
  for (let at = 0; at < text.length; at += 1) value = Math.imul(value ^ text.charCodeAt(at), 0x0100_0193);
  return value >>> 0;
}
