/** The nodes: which one is asked next, and one request to one of them. */
import { QuorateError } from './errors.ts';
import {
  BACKOFF_MS,
  COOLDOWN_MS,
  GRACE_MS,
  MAX_ATTEMPT_TIMEOUT_MS,
  MAX_BACKOFF_MS,
  MIN_ATTEMPT_MS,
} from './limits.ts';

export interface Request {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** The path with its query. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface Reply {
  /** 0 if no whole answer came. */
  readonly status: number;
  /** False if the request surely never reached a node. */
  readonly isSent: boolean;
  readonly headers: Headers;
  readonly text: string;
  /** The members of the JSON object in `text`; empty if `text` is no JSON object. */
  readonly json: Readonly<Record<string, unknown>>;
  /** The error code, if the request failed. */
  readonly code: string;
  /** For error messages: the node and its answer. */
  readonly reason: string;
}

/** One node for one attempt. */
export interface Attempt {
  readonly node: Node;
  readonly timeoutMs: number;
}

interface Node {
  readonly url: string;
  /** A node that failed is asked last until this time. 0 if the node answers. */
  cooldownUntil: number;
  /** A node that reported stale data is asked after the healthy ones until this time. */
  staleUntil: number;
}

/** Errors of Node.js that come before a connection is there. */
const NOT_CONNECTED = ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'UND_ERR_CONNECT_TIMEOUT', 'bad port'];
/** The client has refused the certificate of the node, and sent nothing. */
const NOT_TRUSTED = /^CERT_|SELF_SIGNED_CERT|^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|^ERR_TLS_CERT_ALTNAME/;

export class Nodes {
  readonly #nodes: readonly Node[];
  readonly #attemptTimeoutMs: number;
  readonly #fetch: typeof fetch;
  /** Sent with each request. */
  readonly #headers: Readonly<Record<string, string>>;

  constructor(urls: readonly string[], attemptTimeoutMs: number, fetcher: typeof fetch, token?: string) {
    // All clients have the same order, in whatever order they were told the nodes.
    this.#nodes = [...new Set(urls.map(baseOf))]
      .sort()
      .map((url) => ({ url, cooldownUntil: 0, staleUntil: 0 }));
    this.#attemptTimeoutMs = attemptTimeoutMs;
    this.#fetch = fetcher;
    this.#headers = token === undefined ? {} : { Authorization: `Bearer ${token}` };
  }

  /**
   * The nodes to ask about a counter, one after the other and round after round, until `deadline`. All clients begin with
   * the same node, which can then count their changes together. Other counters begin with other nodes.
   */
  async *attempts(name: string, deadline: number, signal?: AbortSignal): AsyncGenerator<Attempt> {
    const first = hash(name) % this.#nodes.length;
    const order = [...this.#nodes.slice(first), ...this.#nodes.slice(0, first)];
    for (let round = 0; ; round += 1) {
      const now = performance.now();
      const penalty = ({ cooldownUntil, staleUntil }: Node) =>
        cooldownUntil > now ? cooldownUntil : Number(staleUntil > now);
      for (const node of order.toSorted((one, other) => penalty(one) - penalty(other))) {
        const left = deadline - performance.now();
        // An attempt without the time for an answer would only make the outcome unknown.
        if (left < MIN_ATTEMPT_MS || signal?.aborted) return;
        // One request tries a node that has rested. For all others it still rests.
        if (node.cooldownUntil > 0) node.cooldownUntil = now + COOLDOWN_MS;
        // A cluster that is slow gets more time in each round, so that repeats do not make it slower.
        const timeoutMs = Math.min(left, this.#attemptTimeoutMs * 2 ** round, MAX_ATTEMPT_TIMEOUT_MS);
        yield { node, timeoutMs };
      }
      const left = deadline - performance.now();
      if (left < 2 * MIN_ATTEMPT_MS) return;
      const pause = Math.min(BACKOFF_MS * 2 ** round, MAX_BACKOFF_MS) * (0.5 + Math.random() / 2);
      await sleep(Math.min(pause, left / 2), signal);
    }
  }

  /** Whether some node has neither failed nor reported stale data. */
  get hasHealthy(): boolean {
    const now = performance.now();
    return this.#nodes.some(({ cooldownUntil, staleUntil }) => cooldownUntil === 0 && staleUntil <= now);
  }

  /** Never throws. */
  async request({ node, timeoutMs }: Attempt, request: Request): Promise<Reply> {
    const controller = new AbortController();
    // After a long computation of this process, timers come before answers that are here already.
    let timer = setTimeout(() => {
      timer = setTimeout(() => controller.abort(), GRACE_MS);
    }, timeoutMs);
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
        reason: `${node.url} answered ${status}: ${detail}`,
      };
    } catch (error) {
      const reason = controller.signal.aborted
        ? `${node.url} did not answer within ${Math.round(timeoutMs)} ms`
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
      clearTimeout(timer);
    }
  }

  async open(node: Node, { path, ...request }: Request, signal: AbortSignal): Promise<Response> {
    try {
      // A redirect would turn a POST into a GET, whose answer looks like that of a counted change.
      const headers = { ...request.headers, ...this.#headers };
      const init = { ...request, headers, redirect: 'manual', signal } as const;
      const response = await this.#fetch(`${node.url}${path}`, init);
      node.cooldownUntil = response.status < 500 ? 0 : performance.now() + COOLDOWN_MS;
      if (isStale(response.headers)) node.staleUntil = performance.now() + COOLDOWN_MS;
      return response;
    } catch (error) {
      node.cooldownUntil = performance.now() + COOLDOWN_MS;
      throw error;
    }
  }
}

function baseOf(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  const isBase =
    url !== null && /^https?:$/.test(url.protocol) && url.search + url.hash + url.username === '';
  if (isBase) return url.href.replace(/\/+$/, '');
  throw new QuorateError(
    'invalid-argument',
    `a node must be a URL like http://10.0.0.1:7777; got ${JSON.stringify(text)}`,
  );
}

/** FNV-1a (Fowler, Noll and Vo), of characters. */
function hash(text: string): number {
  let value = 0x811c_9dc5;
  for (let at = 0; at < text.length; at += 1) value = Math.imul(value ^ text.charCodeAt(at), 0x0100_0193);
  return value >>> 0;
}

function isBeforeSending(error: unknown): boolean {
  if (NOT_CONNECTED.includes(causeOf(error)) || NOT_TRUSTED.test(causeOf(error))) return true;
  // EHOSTUNREACH can also end an open connection. A host with several addresses has an error for each.
  type Cause = { readonly syscall?: string; readonly errors?: readonly Cause[] };
  const { cause } = error as { readonly cause?: Cause };
  return (cause?.errors?.at(-1) ?? cause)?.syscall === 'connect';
}

/** `fetch` of Node.js wraps the real error as `cause`. */
function causeOf(error: unknown): string {
  const { cause = error } = error as { readonly cause?: unknown };
  const { code, message } = cause as { readonly code?: unknown; readonly message?: unknown };
  return String(code ?? message);
}

/** Characters of an answer in an error. */
const MAX_QUOTED_LENGTH = 200;

/** The error code of a response. One that doesn't come from a node, such as a proxy's error page, has none. */
export function codeOf(headers: Headers): string {
  return headers.get('Quorate-Error') ?? 'bad-response';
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

/** Whether the value comes from a node without a majority. */
export function isStale(headers: Headers): boolean {
  return headers.has('Counter-Stale');
}

/** Whether any other node would say the same. */
export function isFinal(status: number): boolean {
  return status >= 300 && status < 500 && status !== 408 && status !== 429;
}

function parseObject(text: string): Reply['json'] {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? { ...value } : {};
  } catch {
    return {};
  }
}

/** Ends early if the signal is aborted. */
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
