/** The change feed: one page, or all of them as they arrive. */

import {
  checkFunctions,
  checkOptions,
  type Integer,
  integerOf,
  invalid,
  queryOf,
  show,
} from './arguments.ts';
import { sleep } from './clock.ts';
import { QuorateError } from './errors.ts';
import { serializable } from './json.ts';
import { MAX_BACKOFF_MS } from './limits.ts';
import type { Attempt, Node } from './node.ts';
import type { Nodes } from './nodes.ts';
import type { Counter, Stock } from './reads.ts';
import { integerIn, isFinal, noReply, parseObject, Reply } from './reply.ts';
import { causeOf } from './runtime.ts';
import { textOf } from './transport.ts';

/** How long each request of `follow` waits for a change. Proxies allow that, and it soon reveals a node that hangs. */
const FOLLOW_WAIT_MS = 5_000;
/** Beyond its wait, a request may take this many times as long as an attempt to read one counter. */
const ATTEMPTS_PER_PAGE = 4;
const MAX_WAIT_MS = 60_000;

export interface FeedOptions {
  /** Follows only counters whose names start with this prefix. */
  readonly prefix?: string | undefined;
  /** The `cursor` of the last page that you have handled, or `now`. Without it, the feed starts with all counters. */
  readonly after?: string | null | undefined;
  /** The maximum number of changes per page, up to the default of 1,000. */
  readonly limit?: number | undefined;
  /** Only counters whose value is at or below this. A deleted counter has the value 0. */
  readonly atMost?: Integer | undefined;
  /** Only counters whose value is at or above this. */
  readonly atLeast?: Integer | undefined;
  /** Compares those two with the available stock instead of the value. */
  readonly available?: boolean | undefined;
  /** Only counters that have used at least this percentage of a limit of their plan, such as 80. */
  readonly used?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface FollowOptions extends FeedOptions {
  /** Called whenever no node has served a request in time. The client then tries again. */
  readonly onRetry?: ((error: QuorateError) => void) | undefined;
}

export interface ChangesOptions extends FeedOptions {
  /** If nothing has changed, waits for this many milliseconds, up to 60,000. That doesn't count toward the client's timeout. */
  readonly wait?: number | undefined;
}

/** A limit of which at least the percentage `used` is used. */
export interface ReachedLimit {
  /** The limit's name in the `RateLimit` header, such as `1m` or `month`, or `total` for the plan's `max`. */
  readonly policy: string;
  readonly max: bigint;
  readonly used: bigint;
  /** Null if it never resets. */
  readonly resetsAt: Date | null;
}

/** The latest state of a counter that has changed. */
export interface ChangedCounter extends Counter, Stock {
  /** Whether it was deleted or has expired. */
  readonly deleted: boolean;
  /** By the cluster's clock, or null if it has no TTL. No change reports that this time has come. */
  readonly expiresAt: Date | null;
  /** With `used`. Null if the node's policies lack the counter's plan. */
  readonly plan?: string | null;
  /** With `used`. */
  readonly limits?: readonly ReachedLimit[];
}

export interface ChangesPage {
  readonly changes: readonly ChangedCounter[];
  /** Store it after you have handled the changes. It is empty if the feed has to start over. */
  readonly cursor: string;
  /** Whether another page is ready, even if this one is empty. */
  readonly more: boolean;
  /** Whether the feed starts with this page. Clear your copy of the counters before you apply it. */
  readonly reset: boolean;
}

const CURSOR_EXPIRED = 'cursor-expired';
/** The consumer must drop its cursor before it clears its copy. After a crash in between, another node might accept that cursor. */
const STARTING_OVER: ChangesPage = { changes: [], cursor: '', more: true, reset: false };

const FEED_OPTIONS = ['prefix', 'after', 'limit', 'atMost', 'atLeast', 'available', 'used', 'signal'];

export async function readChanges(
  nodes: Nodes,
  timeoutMs: number,
  options: ChangesOptions,
): Promise<ChangesPage> {
  checkOptions(options, [...FEED_OPTIONS, 'wait']);
  const { wait = 0, signal } = options;
  if (typeof wait !== 'number' || !(wait >= 0 && wait <= MAX_WAIT_MS))
    throw invalid(`wait must be 0 to ${MAX_WAIT_MS} milliseconds; got ${show(wait)}`);
  const reply = await requestPage(nodes, timeoutMs, options);
  signal?.throwIfAborted();
  if (reply.status === 200) return pageIn(reply);
  throw new QuorateError(reply.code, reply.reason);
}

/** Outlasts any outage. Ends when `signal` aborts, or with an error that a retry would get too. */
export async function* followChanges(
  nodes: Nodes,
  timeoutMs: number,
  options: FollowOptions,
): AsyncGenerator<ChangesPage, void, void> {
  checkOptions(options, [...FEED_OPTIONS, 'onRetry']);
  const { signal, onRetry } = options;
  checkFunctions({ onRetry });
  // The first page doesn't wait, so that the consumer has a cursor at once.
  for (let [after, wait] = [options.after, 0]; ;) {
    const reply = await requestPage(nodes, timeoutMs, { ...options, after, wait });
    if (signal?.aborted) return;
    if (reply.status === 200 || reply.code === CURSOR_EXPIRED) {
      const page = reply.status === 200 ? pageIn(reply) : STARTING_OVER;
      yield page;
      [after, wait] = [page.cursor, page.more ? 0 : FOLLOW_WAIT_MS];
      continue;
    }
    const error = new QuorateError(reply.code, reply.reason);
    if (isFinal(reply.status) && reply.status !== 429) throw error;
    onRetry?.(error);
    await sleep(nodes.clock, MAX_BACKOFF_MS, signal);
  }
}

/** Tries the nodes until one has a page. Otherwise, returns the most telling failure. */
async function requestPage(nodes: Nodes, timeoutMs: number, options: ChangesOptions): Promise<Reply> {
  const { prefix = '', wait = 0, signal } = options;
  const waitsUntil = nodes.clock.monotonic() + wait;
  const path = pathOf(options);
  let failure = noReply(`no node responded within ${timeoutMs} ms`, false);
  const tried = new Set<Node>();
  // Hashing the prefix keeps a consumer on one node, which then has an index of the latest changes.
  for await (const attempt of nodes.attempts(prefix, waitsUntil + timeoutMs, { signal })) {
    // A node that has just restarted knows fewer deletions than the others, so each gets one chance.
    if (failure.code === CURSOR_EXPIRED && tried.has(attempt.node)) break;
    tried.add(attempt.node);
    const waitMs = Math.max(0, Math.ceil(waitsUntil - nodes.clock.monotonic()));
    const reply = await request(attempt, waitMs === 0 ? path : `${path}&wait=${waitMs}ms`, waitMs, signal);
    if (reply.status === 200 || (isFinal(reply.status) && reply.code !== CURSOR_EXPIRED)) return reply;
    if (failure.code !== CURSOR_EXPIRED && (reply.status !== 0 || failure.status === 0)) failure = reply;
  }
  return failure;
}

function pathOf({ prefix = '', after, limit, atMost, atLeast, available, used }: FeedOptions): string {
  if (typeof prefix !== 'string' || typeof (after ?? '') !== 'string')
    throw invalid('prefix and after must be strings');
  const bound = (what: string, given: Integer | undefined) =>
    given === undefined ? undefined : `${integerOf(what, given)}`;
  const parameters = {
    prefix,
    after: after || undefined,
    limit: limit?.toString(),
    atMost: bound('atMost', atMost),
    atLeast: bound('atLeast', atLeast),
    used: used?.toString(),
  };
  return `/changes${queryOf(parameters, { available })}`;
}

/** A request that waits can't share the timeouts and the connections of other calls. Never rejects. */
async function request(attempt: Attempt, path: string, waitMs: number, caller?: AbortSignal): Promise<Reply> {
  const { node } = attempt;
  const controller = new AbortController();
  const end = () => controller.abort();
  const leftMs = attempt.deadline - node.clock.monotonic();
  const timer = node.clock.setTimeout(end, Math.min(leftMs, waitMs + ATTEMPTS_PER_PAGE * attempt.timeoutMs));
  caller?.addEventListener('abort', end);
  try {
    const headers = { Accept: 'application/json' };
    const response = await node.open(attempt, { method: 'GET', path, headers }, controller.signal, caller);
    const text = await textOf(response);
    return new Reply(node.url, response.status, response.headers, parseObject(text), text);
  } catch (error) {
    const cause = controller.signal.aborted ? 'it did not respond in time' : causeOf(error);
    return noReply(`${node.url} failed: ${cause}`, true);
  } finally {
    node.clock.clear(timer);
    caller?.removeEventListener('abort', end);
  }
}

function pageIn(reply: Reply): ChangesPage {
  const { changes, cursor, more, reset } = reply.json;
  if (!Array.isArray(changes) || typeof cursor !== 'string')
    throw new QuorateError('bad-response', `expected a whole page, but ${reply.reason}`);
  return {
    changes: changes.map((one) => changeIn(one, reply)),
    cursor,
    more: more === true,
    reset: reset === true,
  };
}

function changeIn(json: Reply['json'], reply: Reply): ChangedCounter {
  const integer = (field: unknown) => integerIn(field, reply);
  const date = (field: unknown) => (typeof field === 'string' ? new Date(field) : null);
  const limitIn = ({ policy, max, used, resetsAt }: Reply['json']): ReachedLimit =>
    serializable({
      policy: String(policy),
      max: integer(max),
      used: integer(used),
      resetsAt: date(resetsAt),
    });
  return serializable({
    name: String(json.name),
    value: integer(json.value),
    held: integer(json.held),
    available: integer(json.available),
    deleted: json.deleted === true,
    expiresAt: date(json.expiresAt),
    ...(Array.isArray(json.limits) && { plan: json.plan as string | null, limits: json.limits.map(limitIn) }),
  });
}
