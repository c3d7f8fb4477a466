/** Sends reads, retrying each across the nodes until one responds. */
import { type Change, type Credits, type GrantBalance, itemOf } from './credits.ts';
import { QuorateError } from './errors.ts';
import { SEND_ALONE, type Sender } from './exchange.ts';
import { isInteger, serializable } from './json.ts';
import { Lane } from './lane.ts';
import { MAX_CALLS, PAGE_SIZE } from './limits.ts';
import { type Attempt, NOT_SENT } from './node.ts';
import type { Nodes } from './nodes.ts';
import {
  integerIn,
  isFinal,
  isMissing,
  isStale,
  PLAN_UNKNOWN,
  type Reply,
  type Request,
  supersedes,
  ttlOf,
} from './reply.ts';

export interface Counter {
  readonly name: string;
  readonly value: bigint;
}

export interface Stock {
  readonly value: bigint;
  /** The sum of the counter's live holds. Those that take stock are negative. */
  readonly held: bigint;
  /** The value minus what negative holds reserve, which is the most that `min: 0` would let you take. */
  readonly available: bigint;
}

export interface LiveHold {
  /** The name of the counter. */
  readonly name: string;
  /** Null if the hold was imported from a backup without its ID. */
  readonly id: string | null;
  readonly amount: bigint;
  /** By the cluster's clock. */
  readonly expiresAt: Date;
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

export interface SumOptions extends Pick<ListOptions, 'prefix'> {
  /** Sums the available stock instead of the values. */
  readonly available?: boolean | undefined;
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
  readonly #lane: Lane;

  constructor(nodes: Nodes, timeoutMs: number) {
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
    this.#lane = new Lane(nodes.clock, timeoutMs);
  }

  /** Null if the counter doesn't exist. */
  async entry(name: string, path: string): Promise<Entry | null> {
    const reply = await this.batched(name, path);
    const value = integerIn(reply.json.value, reply);
    return isMissing(reply.headers) ? null : serializable({ value, ttlMs: ttlOf(reply.headers) });
  }

  async stock(name: string, path: string): Promise<Stock> {
    const reply = await this.batched(name, path);
    return serializable(stockIn(reply.json, reply));
  }

  async quota(name: string, path: string): Promise<Quota> {
    const reply = await this.batched(name, path);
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

  list(options: ListOptions): AsyncGenerator<Counter> {
    return this.#paged(options.prefix ?? '', '/counters', options, 'counters', ({ name, value }, reply) => ({
      name: String(name),
      value: integerIn(value, reply),
    }));
  }

  listAvailable(options: ListOptions): AsyncGenerator<Counter & Stock> {
    return this.#paged(options.prefix ?? '', '/counters', options, 'counters', (one, reply) => ({
      name: String(one.name),
      ...stockIn(one, reply),
    }));
  }

  listHolds(name: string, path: string, options: Pick<ListOptions, 'limit'>): AsyncGenerator<LiveHold> {
    return this.#paged(name, path, options, 'holds', ({ id, amount, expiresAt }, reply) => ({
      name,
      id: id === null ? null : String(id),
      amount: integerIn(amount, reply),
      expiresAt: new Date(String(expiresAt)),
    }));
  }

  async credits(name: string, path: string): Promise<Credits> {
    const grants: GrantBalance[] = [];
    let left = 0n;
    const onPage = (reply: Reply) => {
      left = integerIn(reply.json.left, reply);
    };
    for await (const grant of this.#paged(name, path, {}, 'grants', itemOf<GrantBalance>, onPage))
      grants.push(grant);
    return serializable({ name, left, grants: grants.sort((a, b) => Number(b.time) - Number(a.time)) });
  }

  activity(name: string, path: string, options: Pick<ListOptions, 'limit'>): AsyncGenerator<Change> {
    return this.#paged(name, path, options, 'activity', itemOf<Change>);
  }

  /** Reads pages as JSON, and their cursors from the body, so that nothing that a proxy cuts off goes unnoticed. */
  async *#paged<T extends object>(
    name: string,
    path: string,
    { prefix, after, limit = Number.POSITIVE_INFINITY }: ListOptions,
    field: string,
    parse: (json: Reply['json'], reply: Reply) => T,
    onPage?: (reply: Reply) => void,
  ): AsyncGenerator<T> {
    if (!(limit >= 1)) throw new QuorateError('invalid-argument', `limit must be at least 1; got ${limit}`);
    if ([prefix, after].some((text) => text !== undefined && typeof text !== 'string'))
      throw new QuorateError('invalid-argument', 'prefix and after must be strings');
    const query = new URLSearchParams({ limit: String(Math.min(PAGE_SIZE, limit)) });
    if (prefix !== undefined) query.set('prefix', prefix);
    let left = limit;
    for (let next: unknown = after; next !== null;) {
      if (next !== undefined) query.set('after', String(next));
      const reply = await this.get(name, `${path}?${query}`);
      const items = reply.json[field];
      next = reply.json.next;
      if (!Array.isArray(items) || next === undefined)
        throw new QuorateError('bad-response', `expected a whole page, but ${reply.reason}`);
      onPage?.(reply);
      for (const item of items) {
        yield serializable(parse(item, reply));
        left -= 1;
        if (left <= 0) return;
      }
    }
  }

  /** Throws a QuorateError unless a node responds with 200. Another `method` is for a dry run. */
  get(name: string, path: string, method: Request['method'] = 'GET'): Promise<Reply> {
    return this.#call(name, { method, path, headers: {} }, false, this.#nodes.clock.monotonic());
  }

  /** Like `get`, for a route that can be in a batch. The timeout counts from `since`, on the monotonic clock. */
  batched(name: string, path: string, since = this.#nodes.clock.monotonic()): Promise<Reply> {
    return this.#call(name, { method: 'GET', path, headers: {} }, true, since);
  }

  async #call(name: string, request: Request, isBatchable: boolean, since: number): Promise<Reply> {
    if (this.#lane.calls >= MAX_CALLS)
      throw new QuorateError('too-many-calls', `${MAX_CALLS} reads are already pending`);
    const sender: Sender = { isBatchable, prepare: () => request };
    this.#lane.calls += 1;
    try {
      return await this.#lane.counters.run(name, () => this.#retry(name, sender, since + this.#timeoutMs));
    } finally {
      this.#lane.calls -= 1;
    }
  }

  async #retry(name: string, sender: Sender, deadline: number): Promise<Reply> {
    let { reason, code } = NOT_SENT;
    let stale: Reply | null = null;
    for await (const attempt of this.#nodes.attempts(name, deadline, { lane: this.#lane })) {
      let reply = SEND_ALONE;
      while (reply === SEND_ALONE) reply = await sendInTime(attempt, sender);
      if (reply === NOT_SENT) continue;
      if (reply.status === 200 && !isStale(reply.headers)) return reply;
      if (reply.status === 200) stale = reply;
      if (stale !== null && !this.#nodes.hasHealthy) return stale;
      if (isFinal(reply.status)) throw new QuorateError(reply.code, reply.reason);
      if (supersedes(reply, code)) ({ code, reason } = reply);
    }
    if (stale !== null) return stale;
    if (code === PLAN_UNKNOWN || reason === NOT_SENT.reason) throw new QuorateError(code, reason);
    throw new QuorateError(code, `no node responded within ${this.#timeoutMs} ms: ${reason}`);
  }
}

/** An attempt has no timer until it is sent, and may be queued behind newer calls. */
function sendInTime(attempt: Attempt, sender: Sender): Promise<Reply> {
  const { clock } = attempt.node;
  return new Promise((resolve) => {
    const leftMs = Math.ceil(attempt.deadline - clock.monotonic());
    const timer = clock.setTimeout(
      () => attempt.sentAt === undefined && resolve(NOT_SENT),
      Math.max(0, leftMs),
    );
    void attempt.node.send(attempt, sender).then((reply) => {
      clock.clear(timer);
      resolve(reply);
    });
  });
}

export function stockIn({ value, held, available }: Reply['json'], reply: Reply): Stock {
  return {
    value: integerIn(value, reply),
    held: integerIn(held, reply),
    available: integerIn(available, reply),
  };
}
