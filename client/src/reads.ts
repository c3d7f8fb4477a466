/** Sends reads, retrying each across the nodes until one responds. */
import { QuorateError } from './errors.ts';
import { serializable } from './json.ts';
import { MAX_CALLS, MAX_REQUESTS, PAGE_SIZE } from './limits.ts';
import {
  integerIn,
  isFinal,
  isInteger,
  isMissing,
  isStale,
  type Nodes,
  PLAN_UNKNOWN,
  type Reply,
  supersedes,
  ttlOf,
} from './nodes.ts';
import { Queue } from './queue.ts';

export interface Counter {
  readonly name: string;
  readonly value: bigint;
}

export interface Entry {
  readonly value: bigint;
  /** Milliseconds until the counter expires; null if it has no TTL. */
  readonly ttlMs: number | null;
}

export interface ListOptions {
  /** Lists only counters whose names start with this prefix. */
  readonly prefix?: string | undefined;
  /** Starts after this name. Names are sorted by their UTF-8 bytes. */
  readonly after?: string | undefined;
  /** The maximum number of counters to list. Unlimited by default. */
  readonly limit?: number | undefined;
}

/** How much of a limit is left. */
export interface LimitQuota {
  /** The limit's name in the `RateLimit` header, such as `1m`, `month` or `rate`. */
  readonly policy: string;
  readonly max: bigint;
  readonly used: bigint;
  readonly held: bigint;
  readonly remaining: bigint;
  /** Milliseconds until the window resets or the bucket is full; null if it is unused. */
  readonly resetsInMs: number | null;
}

export interface Quota {
  /** The counter's plan, if it is under a policy. */
  readonly plan?: string;
  readonly value: bigint;
  /** The sum of the counter's live holds. */
  readonly held: bigint;
  /** The largest amount that would be admitted now, or 999,999,999,999,999 if it is unlimited. */
  readonly remaining: bigint;
  /** Unlimited ones are left out. */
  readonly limits: readonly LimitQuota[];
}

export class Reads {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #queue = new Queue(MAX_REQUESTS);

  constructor(nodes: Nodes, timeoutMs: number) {
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
  }

  /** Null if the counter doesn't exist. */
  async entry(name: string, path: string): Promise<Entry | null> {
    const reply = await this.get(name, path);
    const value = integerIn(reply.json.value, reply);
    return isMissing(reply.headers) ? null : serializable({ value, ttlMs: ttlOf(reply.headers) });
  }

  async quota(name: string, path: string): Promise<Quota> {
    const reply = await this.get(name, path);
    const { plan, value, held, remaining, limits } = reply.json;
    const integer = (field: unknown) => integerIn(field, reply);
    return serializable({
      ...(typeof plan === 'string' && { plan }),
      value: integer(value),
      held: integer(held),
      remaining: integer(remaining),
      limits: (limits as readonly Reply['json'][]).map((limit) =>
        serializable({
          policy: String(limit.policy),
          max: integer(limit.max),
          used: integer(limit.used),
          held: integer(limit.held),
          remaining: integer(limit.remaining),
          resetsInMs: isInteger(limit.resetsInMs) ? Number(limit.resetsInMs) : null,
        }),
      ),
    });
  }

  async *list({ prefix, after, limit = Number.POSITIVE_INFINITY }: ListOptions): AsyncGenerator<Counter> {
    if (!(limit >= 1)) throw new QuorateError('invalid-argument', `limit must be at least 1; got ${limit}`);
    const query = new URLSearchParams({ limit: String(Math.min(PAGE_SIZE, limit)) });
    if (prefix !== undefined) query.set('prefix', prefix);
    if (after !== undefined) query.set('after', after);
    let left = limit;
    for (let next: string | null = `?${query}`; next !== null; ) {
      const reply: Reply = await this.get(prefix ?? '', `/counters${next}`, 'text/plain');
      for (const line of reply.text.split('\n').filter((one) => one !== '')) {
        const [name = '', value = ''] = line.split(' ');
        yield serializable({ name: decodeURIComponent(name), value: integerIn(value, reply) });
        left -= 1;
        if (left <= 0) return;
      }
      next = nextOf(reply.headers.get('Link'));
    }
  }

  /** Throws a QuorateError unless a node responds with 200. The timeout counts from `since`, on the `performance.now()` clock. */
  get(name: string, path: string, accept = 'application/json', since = performance.now()): Promise<Reply> {
    if (this.#queue.size >= MAX_CALLS)
      throw new QuorateError('too-many-calls', `${MAX_CALLS} reads are already pending`);
    const deadline = since + this.#timeoutMs;
    return this.#queue.run(() => this.#retry(name, path, accept, deadline));
  }

  async #retry(name: string, path: string, accept: string, deadline: number): Promise<Reply> {
    let reason = 'the request was queued behind others';
    let code = 'no-response';
    let stale: Reply | null = null;
    for await (const attempt of this.#nodes.attempts(name, deadline)) {
      const reply = await this.#nodes.request(attempt, { method: 'GET', path, headers: { Accept: accept } });
      if (reply.status === 200 && !isStale(reply.headers)) return reply;
      if (reply.status === 200) stale = reply;
      if (stale !== null && !this.#nodes.hasHealthy) return stale;
      if (isFinal(reply.status)) throw new QuorateError(reply.code, reply.reason);
      if (supersedes(reply, code)) ({ code, reason } = reply);
    }
    if (stale !== null) return stale;
    if (code === PLAN_UNKNOWN) throw new QuorateError(code, reason);
    throw new QuorateError(code, `no node responded within ${this.#timeoutMs} ms: ${reason}`);
  }
}

/** The query string of the next page, which any node can serve. Null after the last page. */
function nextOf(link: string | null): string | null {
  const [, target = null] = /<([^>]*)>\s*;\s*rel="?next"?/.exec(link ?? '') ?? [];
  return target === null ? null : new URL(target, 'http://any').search;
}
