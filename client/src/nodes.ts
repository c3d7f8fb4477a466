/** Node selection, failover and single HTTP requests. */
import { QuorateError } from './errors.ts';
import { isInteger } from './json.ts';
import {
  ATTEMPT_SLICES,
  BACKOFF_MS,
  COOLDOWN_MS,
  GRACE_MS,
  MAX_ATTEMPT_FACTOR,
  MAX_BACKOFF_MS,
  MIN_ATTEMPT_MS,
} from './limits.ts';
import { causeOf, isBeforeSending, withoutResending } from './runtime.ts';

export interface Request {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** The path, including the query string. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface Reply {
  /** 0 if no complete response was received. */
  readonly status: number;
  /** False if the request definitely never reached a node. */
  readonly isSent: boolean;
  readonly headers: Headers;
  readonly text: string;
  /** The fields of the JSON object in `text`. Empty if `text` is not a JSON object. */
  readonly json: Readonly<Record<string, unknown>>;
  /** The error code, if the request failed. */
  readonly code: string;
  /** Describes the node and its response, for error messages. */
  readonly reason: string;
}

export interface Attempt {
  readonly node: Node;
  readonly timeoutMs: number;
  /** When the whole call times out, on the `performance.now()` clock. */
  readonly deadline: number;
}

export interface AttemptOptions {
  readonly signal?: AbortSignal | undefined;
  /** The request can't be retried once it is sent, so it must not be the one that probes a node that has failed. */
  readonly isSingleShot?: boolean;
}

interface Node {
  readonly url: string;
  /** After a failure, the node is tried last until this time. 0 if the node is healthy. */
  cooldownUntil: number;
  /** After returning stale data, the node is tried after the healthy ones until this time. */
  staleUntil: number;
}

/** The counter's plan is not in the node's policy file. Another node may have it. */
export const PLAN_UNKNOWN = 'plan-unknown';

export class Nodes {
  readonly #nodes: readonly Node[];
  readonly #attemptTimeoutMs: number;
  readonly #fetch: typeof fetch;
  /** Sent with each request. */
  readonly #headers: Readonly<Record<string, string>>;

  constructor(urls: readonly string[], attemptTimeoutMs: number, fetcher: typeof fetch, token?: string) {
    // Sort the URLs so that all clients agree on the order, however they were configured.
    this.#nodes = [...new Set(urls.map(baseOf))]
      .sort()
      .map((url) => ({ url, cooldownUntil: 0, staleUntil: 0 }));
    this.#attemptTimeoutMs = attemptTimeoutMs;
    this.#fetch = fetcher;
    this.#headers = token === undefined ? {} : { Authorization: `Bearer ${token}` };
  }

  /**
   * Yields the nodes to try for a counter, round after round, until `deadline`. All clients start with the same node,
   * which lets it batch their writes. Hashing the name spreads counters across the nodes.
   */
  async *attempts(name: string, deadline: number, options: AttemptOptions = {}): AsyncGenerator<Attempt> {
    const { signal, isSingleShot = false } = options;
    const first = hash(name) % this.#nodes.length;
    const order = [...this.#nodes.slice(first), ...this.#nodes.slice(0, first)];
    for (let round = 0; ; round += 1) {
      const now = performance.now();
      if (isSingleShot) this.#probe(now);
      const penalty = ({ cooldownUntil, staleUntil }: Node) =>
        cooldownUntil > now ? cooldownUntil : Number(staleUntil > now);
      for (const node of order.toSorted((one, other) => penalty(one) - penalty(other))) {
        const left = deadline - performance.now();
        // An attempt with no time left for a response would only make the outcome unknown.
        if (left < MIN_ATTEMPT_MS || signal?.aborted) return;
        // After the cooldown, only one request probes the node. The others keep avoiding it.
        if (node.cooldownUntil > 0) node.cooldownUntil = now + COOLDOWN_MS;
        // Double the timeout each round, so that retries don't add to the load of a slow cluster.
        const timeoutMs = Math.min(left, this.#attemptTimeoutMs * Math.min(2 ** round, MAX_ATTEMPT_FACTOR));
        yield { node, timeoutMs, deadline };
      }
      const left = deadline - performance.now();
      if (left < 2 * MIN_ATTEMPT_MS) return;
      const pause = Math.min(BACKOFF_MS * 2 ** round, MAX_BACKOFF_MS) * (0.5 + Math.random() / 2);
      await sleep(Math.min(pause, left / 2), signal);
    }
  }

  /** Checks in the background whether the nodes whose cooldown has ended are back. */
  #probe(now: number): void {
    for (const node of this.#nodes) {
      if (node.cooldownUntil === 0 || node.cooldownUntil > now) continue;
      node.cooldownUntil = now + COOLDOWN_MS;
      const attempt = { node, timeoutMs: this.#attemptTimeoutMs, deadline: node.cooldownUntil };
      void this.request(attempt, { method: 'GET', path: '/readyz', headers: {} });
    }
  }

  /** Whether some node has neither failed nor reported stale data. */
  get hasHealthy(): boolean {
    const now = performance.now();
    return this.#nodes.some(({ cooldownUntil, staleUntil }) => cooldownUntil === 0 && staleUntil <= now);
  }

  /**
   * Never rejects. A network failure is returned as a Reply with status 0.
   *
   * @param onSlow For a request that can't fail over. It is called after the attempt's timeout, and the request keeps
   *   waiting until the deadline, while other requests avoid the node.
   */
  async request(attempt: Attempt, request: Request, onSlow?: () => void): Promise<Reply> {
    const { node, deadline } = attempt;
    const controller = new AbortController();
    const start = performance.now();
    let cancel = whenTimedOut(attempt, () => {
      if (onSlow === undefined) return controller.abort();
      node.cooldownUntil = performance.now() + COOLDOWN_MS;
      cancel = whenTimedOut({ ...attempt, timeoutMs: deadline - performance.now() }, () =>
        controller.abort(),
      );
      onSlow();
    });
    try {
      const response = await this.open(node, request, controller.signal);
      const text = await response.text();
      const { status, headers } = response;
      const json = parseObject(text);
      const detail = String(json.detail ?? text.slice(0, MAX_QUOTED_LENGTH)).trim();
      return {
        status,
        isSent: true,
        headers,
        text,
        json,
        code: codeOf(headers),
        reason: `${node.url} returned ${status}: ${detail}`,
      };
    } catch (error) {
      const reason = controller.signal.aborted
        ? `${node.url} did not respond within ${Math.round(performance.now() - start)} ms`
        : `${node.url} could not be reached: ${causeOf(error)}`;
      const isSent = !isBeforeSending(error);
      return {
        status: 0,
        isSent,
        headers: new Headers(),
        text: '',
        json: {},
        code: 'no-response',
        reason,
      };
    } finally {
      cancel();
    }
  }

  async open(node: Node, { path, ...request }: Request, signal: AbortSignal): Promise<Response> {
    try {
      // A redirect would turn a POST into a GET, whose response looks like that of a successful write.
      const headers = { ...request.headers, ...this.#headers };
      const once = request.method === 'GET' ? {} : withoutResending(request.body);
      const init = { ...request, ...once, headers, redirect: 'manual', signal } as const;
      const response = await this.#fetch(`${node.url}${path}`, init);
      // A node that lacks one customer's plan still serves all others.
      const isHealthy = response.status < 500 || codeOf(response.headers) === PLAN_UNKNOWN;
      node.cooldownUntil = isHealthy ? 0 : performance.now() + COOLDOWN_MS;
      if (isStale(response.headers)) node.staleUntil = performance.now() + COOLDOWN_MS;
      return response;
    } catch (error) {
      node.cooldownUntil = performance.now() + COOLDOWN_MS;
      throw error;
    }
  }
}

/**
 * Calls `expire` after the attempt's timeout, and returns a function that cancels it. The timeout runs in slices, so a busy
 * event loop uses up only one of them. Otherwise an overloaded client would blame the nodes, and add retries to its load.
 */
function whenTimedOut({ timeoutMs, deadline }: Attempt, expire: () => void): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (slices: number) => {
    const left = deadline - performance.now();
    // After the event loop was blocked, timers fire before responses that have already arrived are read.
    if (slices === 0 || left <= 0) timer = setTimeout(expire, GRACE_MS);
    else timer = setTimeout(() => wait(slices - 1), Math.min(timeoutMs / ATTEMPT_SLICES, left));
  };
  wait(ATTEMPT_SLICES);
  return () => clearTimeout(timer);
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

/** How much of a response body an error message quotes. */
const MAX_QUOTED_LENGTH = 200;

/** The error code of a response. One that doesn't come from a node, such as a proxy's error page, has none. */
export function codeOf(headers: Headers): string {
  return headers.get('Quorate-Error') ?? 'bad-response';
}

/** Whether a failed attempt explains a call's failure better than the earlier `code`. A dead node must not hide a missing plan. */
export function supersedes(reply: Reply, code: string): boolean {
  return code !== PLAN_UNKNOWN || reply.status !== 0;
}

/** Parses an integer in a successful response. */
export function integerIn(field: unknown, { reason }: Pick<Reply, 'reason'>): bigint {
  if (isInteger(field)) return BigInt(String(field));
  throw new QuorateError('bad-response', `expected a value, but ${reason}`);
}

/** Milliseconds until the counter in a response expires; null if it has no TTL. */
export function ttlOf(headers: Headers): number | null {
  const text = headers.get('Counter-TTL-Ms');
  return text === null ? null : Number(text);
}

/** Whether a read or a DELETE found no counter. */
export function isMissing(headers: Headers): boolean {
  return headers.get('Counter-Exists') === 'false';
}

/** Whether an earlier attempt with the same key decided the outcome. */
export function isReplayed({ headers, json }: Reply): boolean {
  return json.replayed === true || headers.get('Idempotent-Replayed') === 'true';
}

/** Whether the value comes from a node without a majority. */
export function isStale(headers: Headers): boolean {
  return headers.has('Counter-Stale');
}

/** Whether every other node would respond the same way, so that a retry is pointless. */
export function isFinal(status: number): boolean {
  return status >= 300 && status < 500 && status !== 408;
}

export function parseObject(text: string): Reply['json'] {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? { ...value } : {};
  } catch {
    return {};
  }
}

/** Resolves early if the signal aborts. */
export function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, milliseconds);
    signal?.addEventListener('abort', end);
  });
}
