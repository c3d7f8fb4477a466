/**
 * Asks the cluster whether to admit a request, at the nodes' endpoint for gateways. An `add` can't decide that: it reports work
 * that is already done, so in soft mode it charges even a blocked customer, and without a policy it counts without a limit.
 */
import { QuorateError } from './errors.ts';
import { randomId } from './keys.ts';
import { Lane } from './lane.ts';
import { COOLDOWN_MS, MAX_CALLS, MIN_ATTEMPT_MS } from './limits.ts';
import { NOT_SENT } from './node.ts';
import { type Nodes, sleep } from './nodes.ts';
import { isFinal, PLAN_UNKNOWN, type Reply, type Request } from './reply.ts';

export type Verdict =
  | { readonly type: 'admitted' | 'rejected'; readonly reply: Reply }
  /**
   * Only an `outage` may fail open. `busy` means that this process has more checks than it can send to a healthy cluster, which
   * a flood of requests could bring about. After `misconfigured`, only an operator can help.
   */
  | { readonly type: 'outage' | 'busy' | 'misconfigured'; readonly error: QuorateError };

export class Gateway {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #headers: Request['headers'];
  readonly #lane: Lane;
  /** The cluster is known to be down until this time. A check that is decided moves it to the present. */
  #downUntil = 0;

  constructor(nodes: Nodes, timeoutMs: number, token: string | undefined) {
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
    this.#lane = new Lane(timeoutMs);
    this.#headers = token === undefined ? {} : { 'Quorate-Token': token };
  }

  /** Charges `cost` once if it fits. `name` and `cost` must be valid. Never rejects. */
  async check(name: string, cost: bigint): Promise<Verdict> {
    if (this.#lane.calls >= MAX_CALLS) {
      const error = new QuorateError('too-many-calls', `${MAX_CALLS} checks are already pending`);
      return { type: performance.now() < this.#downUntil ? 'outage' : 'busy', error };
    }
    const headers = { 'Quorate-Limit': `cost=${cost}&request=${randomId()}`, ...this.#headers };
    const request = { method: 'GET', path: `/gateway/${encodeURIComponent(name)}`, headers } as const;
    const start = performance.now();
    const deadline = start + this.#timeoutMs;
    this.#lane.calls += 1;
    try {
      const verdict = await this.#lane.counters.run(name, () => this.#retry(name, request, deadline));
      const now = performance.now();
      if ('reply' in verdict) this.#downUntil = Math.min(this.#downUntil, now);
      if (verdict.type !== 'busy') return verdict;
      // The outage may have ended too late for this check.
      const hasMetOutage = () => start < this.#downUntil;
      // A backlog may be the first sign of an outage, which the nodes take a while to notice.
      const spareMs = deadline - now - 2 * MIN_ATTEMPT_MS;
      if (spareMs > 0 && !hasMetOutage()) await sleep(spareMs);
      return hasMetOutage() || (await this.#isDown()) ? { ...verdict, type: 'outage' } : verdict;
    } finally {
      this.#lane.calls -= 1;
    }
  }

  /** Returns `busy` for any failure that the nodes haven't confirmed. */
  async #retry(name: string, request: Request, deadline: number): Promise<Verdict> {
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
      const reply = await this.#nodes.request(attempt, request);
      if (reply === NOT_SENT) continue;
      // Another server at the node's address may respond with 200 to anything.
      if (reply.status === 200 && reply.json.name === name) return { type: 'admitted', reply };
      if (reply.code === 'rate-limited') return { type: 'rejected', reply };
      if (reply.status === 200 || isFinal(reply.status)) return misconfigured(name, reply);
      if (!lacksPlan(failure)) failure = reply;
      if (reply.status >= 500) failed.add(attempt.node);
      isShed ||= attempt.isShed === true;
      // Ask early, so that the answer doesn't add to the timeout.
      const isLate = deadline - performance.now() < this.#timeoutMs / 2;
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
    if (performance.now() < this.#downUntil) return true;
    if (await this.#nodes.isAnyReady()) return false;
    this.#downUntil = performance.now() + this.#timeoutMs + COOLDOWN_MS;
    return true;
  }
}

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
