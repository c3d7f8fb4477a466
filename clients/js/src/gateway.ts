/**
 * Asks the cluster whether to admit a request, at the nodes' endpoint for gateways. An `add` can't decide that: it reports work
 * that is already done, so in soft mode it charges even a blocked customer, and without a policy it counts without a limit.
 */
import { type Clock, sleep } from './clock.ts';
import { QuorateError } from './errors.ts';
import { randomId } from './keys.ts';
import { Lane } from './lane.ts';
import { COOLDOWN_MS, MAX_CALLS, MAX_REJECTED, MIN_ATTEMPT_MS, REJECTED_MS } from './limits.ts';
import { NOT_SENT } from './node.ts';
import type { Nodes } from './nodes.ts';
import { announce, type OnNotice } from './notices.ts';
import { RecentMap } from './recent.ts';
import { isFinal, overloadOf, PLAN_UNKNOWN, type Reply, type Request } from './reply.ts';

export type Verdict =
  | { readonly type: 'admitted' | 'rejected'; readonly reply: Reply }
  /**
   * Only an `outage` may fail open. `busy` means that this process has more checks than it can send to a healthy cluster, which
   * a flood of requests could bring about. After `misconfigured`, only an operator can help.
   */
  | { readonly type: 'outage' | 'busy' | 'misconfigured'; readonly error: QuorateError };

/** Asks for a hold instead of a charge. */
export interface Reservation {
  readonly id: string;
  /** Called just before each attempt is sent. */
  readonly onSend: () => void;
  /** Called for each attempt that may have placed the hold, or may still do so, without saying so. */
  readonly onDoubt: () => void;
}

export class Gateway {
  readonly #clock: Clock;
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #headers: Request['headers'];
  readonly #lane: Lane;
  /** The cluster is known to be down until this time. A check that is decided moves it to the present. */
  #downUntil = 0;
  /** Set if TLS has failed since the last check was decided. The nodes then seem down, but may well be healthy. */
  #tlsFailure: Reply | null = null;
  readonly #onNotice: OnNotice | undefined;
  /** The latest rejection of each customer, and until when it stands. */
  readonly #rejected = new RecentMap<{ readonly until: number; readonly isTooFast: boolean }>(MAX_REJECTED);

  constructor(nodes: Nodes, timeoutMs: number, token: string | undefined, onNotice: OnNotice | undefined) {
    this.#onNotice = onNotice;
    this.#clock = nodes.clock;
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
    this.#lane = new Lane(nodes.clock, timeoutMs);
    this.#headers = token === undefined ? {} : { 'Quorate-Token': token };
  }

  /** Whether a recent rejection of this customer still stands. Their own flood may be the cause of an outage. */
  isRejected(name: string): boolean {
    return this.#clock.monotonic() < (this.#rejected.get(name)?.until ?? 0);
  }

  /** Charges or holds `cost` once if it fits. `name` and `cost` must be valid. Never rejects. */
  async check(name: string, cost: bigint, hold?: Reservation): Promise<Verdict> {
    const verdict = await this.#check(name, cost, hold);
    return verdict.type === 'outage' && this.#tlsFailure ? misconfigured(name, this.#tlsFailure) : verdict;
  }

  async #check(name: string, cost: bigint, hold?: Reservation): Promise<Verdict> {
    if (this.#lane.calls >= MAX_CALLS) {
      const error = new QuorateError('too-many-calls', `${MAX_CALLS} checks are already pending`);
      return { type: this.#clock.monotonic() < this.#downUntil ? 'outage' : 'busy', error };
    }
    const id = hold === undefined ? `request=${randomId(this.#clock)}` : `hold=${hold.id}`;
    const headers = { 'Quorate-Limit': `cost=${cost}&report=false&${id}`, ...this.#headers };
    const request = { method: 'GET', path: `/gateway/${encodeURIComponent(name)}`, headers } as const;
    const start = this.#clock.monotonic();
    const deadline = start + this.#timeoutMs;
    this.#lane.calls += 1;
    try {
      const verdict = await this.#lane.counters.run(name, () => this.#retry(name, request, deadline, hold));
      const now = this.#clock.monotonic();
      if ('reply' in verdict) this.#decided(name, verdict.type, verdict.reply, now);
      if (verdict.type !== 'busy') return verdict;
      // The outage may have ended too late for this check.
      const hasMetOutage = () => start < this.#downUntil;
      // A backlog may be the first sign of an outage, which the nodes take a while to notice.
      const spareMs = deadline - now - 2 * MIN_ATTEMPT_MS;
      if (spareMs > 0 && !hasMetOutage()) await sleep(this.#clock, spareMs);
      return hasMetOutage() || (await this.#isDown()) ? { ...verdict, type: 'outage' } : verdict;
    } finally {
      this.#lane.calls -= 1;
    }
  }

  #decided(name: string, type: 'admitted' | 'rejected', { json, headers }: Reply, now: number): void {
    this.#downUntil = Math.min(this.#downUntil, now);
    this.#tlsFailure = null;
    if (type === 'rejected') {
      const waitMs = 1_000 * Number(headers.get('Retry-After') ?? Infinity);
      const until = now + Math.min(Math.max(waitMs, REJECTED_MS.min), REJECTED_MS.max);
      this.#rejected.set(name, { until, isTooFast: json.reason === 'rate-limited' });
      return;
    }
    // A rate limit admits some requests of any flood.
    if (this.#rejected.get(name)?.isTooFast === false) this.#rejected.delete(name);
    announce(json, this.#onNotice);
  }

  /** Returns `busy` for any failure that the nodes haven't confirmed. */
  async #retry(name: string, request: Request, deadline: number, hold?: Reservation): Promise<Verdict> {
    let failure: Reply | null = null;
    const failed = new Set<unknown>();
    let isShed = false;
    // A check must not probe a node that has failed: if that node stays frozen for longer than the request's ID is
    // remembered, it could count the check again.
    for await (const attempt of this.#nodes.attempts(name, deadline, {
      isKeyedWrite: true,
      isSingleShot: true,
      lane: this.#lane,
    })) {
      hold?.onSend();
      const reply = await this.#nodes.request(attempt, request);
      if (reply === NOT_SENT) continue;
      // Another server at the node's address may respond with 200 to anything.
      if (reply.status === 200 && reply.json.name === name) return { type: 'admitted', reply };
      if (reply.code === 'rate-limited') return { type: 'rejected', reply };
      if (reply.isSent && overloadOf(reply.headers) === null && !NOT_TRIED.includes(reply.code))
        hold?.onDoubt();
      if (reply.status === 200 || isFinal(reply.status)) return misconfigured(name, reply);
      if (reply.isTlsFailure) this.#tlsFailure = reply;
      if (!lacksPlan(failure)) failure = reply;
      if (reply.status >= 500) failed.add(attempt.node);
      isShed ||= attempt.isShed === true;
      // Ask early, so that the answer doesn't add to the timeout.
      const isLate = deadline - this.#clock.monotonic() < this.#timeoutMs / 2;
      if (reply.status === 0 && (isLate || !this.#nodes.hasHealthy)) void this.#isDown();
    }
    if (failure === null) return { type: 'busy', error: new QuorateError('too-many-calls', NOT_SENT.reason) };
    if (lacksPlan(failure)) return misconfigured(name, failure);
    const message = `no node could check the limit within ${this.#timeoutMs} ms: ${failure.reason}`;
    const isConfirmed = isShed || 2 * failed.size > this.#nodes.size;
    return { type: isConfirmed ? 'outage' : 'busy', error: new QuorateError(failure.code, message) };
  }

  /** A timeout doesn't show an outage, because a flood also makes checks wait, in a queue or for the event loop. */
  async #isDown(): Promise<boolean> {
    if (this.#clock.monotonic() < this.#downUntil) return true;
    if (await this.#nodes.isAnyReady()) return false;
    this.#downUntil = this.#clock.monotonic() + this.#timeoutMs + COOLDOWN_MS;
    return true;
  }
}

const NOT_TRIED = ['bad-request', 'not-allowed', PLAN_UNKNOWN];

function lacksPlan(reply: Reply | null): boolean {
  return reply?.code === PLAN_UNKNOWN;
}

/** A node's own messages for these are meant for the operator of a gateway, or for its end users. */
const EXPLANATIONS: Readonly<Record<string, string>> = {
  'no-policy': "no policy matches it. Check its prefix, and the nodes' --policies",
  'not-allowed': "the client's token is missing or invalid, or lacks the add permission for it",
  [PLAN_UNKNOWN]: "its plan is not in the nodes' policy file",
};

function misconfigured(name: string, reply: Reply): Verdict {
  // The check is valid, so the node can only be missing a limit.
  const code = reply.code === 'bad-request' ? 'no-policy' : reply.code;
  const message = `cannot check ${JSON.stringify(name)}: ${EXPLANATIONS[code] ?? reply.reason}`;
  return { type: 'misconfigured', error: new QuorateError(code, message) };
}
