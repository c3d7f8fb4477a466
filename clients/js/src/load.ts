/** Loads counters from elsewhere, a page at a time. The nodes change each counter at most once per load, so any page can be retried. */
import {
  checkFunctions,
  checkOptions,
  durationOf,
  type Integer,
  integerOf,
  invalid,
  show,
} from './arguments.ts';
import type { Duration } from './durations.ts';
import { NotCounted, QuorateError, Unknown } from './errors.ts';
import { NOT_SENT } from './node.ts';
import type { Nodes } from './nodes.ts';
import { isFinal, type Reply } from './reply.ts';

/** As many rows as a node takes, unless their names, fully escaped, would come close to its limit on bytes. */
const PAGE = { rows: 1_000, characters: 262_144 };
/** A page yields to other requests, so it takes much longer than they do. */
const PAGE_ATTEMPT_MS = 10_000;
const MIN_PAGE_TIMEOUT_MS = 30_000;

export interface LoadRow {
  readonly name: string;
  readonly amount: Integer;
  /** With `add`, a counter that already has a TTL keeps it. */
  readonly ttl?: Duration | undefined;
  /** The plan to assign before the amount is loaded. It takes the `assign` permission. */
  readonly plan?: string | undefined;
}

export interface LoadOptions {
  /** Whether an amount is added to the counter's value, or replaces it. */
  readonly mode: 'add' | 'set';
  /**
   * Names the load, such as `views-from-postgres`. All calls with the same ID change each counter at most once, so call again to
   * continue after an error. `add` requires it. Without it, `set` sets every counter again.
   */
  readonly id?: string | undefined;
  /** Called after each page, with the number of counters that are settled, and of all. */
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
}

export interface RejectedRow {
  readonly name: string;
  /** An error code, such as `rate-limited`. `key-reused` means that the load has already applied another amount to the counter. */
  readonly code: string;
  readonly detail: string;
}

export interface Loaded {
  /** The counters that this call has changed. */
  readonly loaded: number;
  /** Those that the load had already changed, in an earlier call or in an attempt whose response was lost. */
  readonly skipped: number;
  /** Those that didn't take their row. Another call with the same ID tries them again. */
  readonly rejected: readonly RejectedRow[];
}

/** A row as it is sent. */
export interface PageRow {
  readonly name: string;
  readonly amount: string;
  readonly ttl?: string | undefined;
  readonly plan?: string | undefined;
}

export interface Page {
  readonly id: string;
  readonly mode: LoadOptions['mode'];
  readonly source?: string | undefined;
  readonly rows: readonly PageRow[];
  readonly dryRun?: boolean;
}

export async function load(
  nodes: Nodes,
  timeoutMs: number,
  given: Iterable<LoadRow> | AsyncIterable<LoadRow>,
  options: LoadOptions,
): Promise<Loaded> {
  checkOptions(options, ['mode', 'id', 'onProgress']);
  const { mode, onProgress } = options;
  checkFunctions({ onProgress });
  if (mode !== 'add' && mode !== 'set') throw invalid(`mode must be 'add' or 'set'; got ${show(mode)}`);
  if (mode === 'add' && options.id === undefined)
    throw invalid("a load with the mode 'add' needs an id, so that running it again doesn't count twice");
  const id = options.id ?? crypto.getRandomValues(new BigUint64Array(2)).join('-');
  const rows = await rowsOf(given, mode);
  const send = (page: readonly PageRow[], dryRun: boolean) =>
    sendPage(nodes, Math.max(timeoutMs, MIN_PAGE_TIMEOUT_MS), { id, mode, rows: page, dryRun });
  const pages = [...pagesOf(rows)];
  // A node checks a page before it changes anything, which is enough if there is only one.
  for (const page of pages.length > 1 ? pages : []) {
    const reply = await send(page, true);
    if (reply.status !== 200)
      throw new NotCounted(reply.code, `nothing was loaded: ${reasonOf(reply, page)}`);
  }
  const result = { loaded: 0, skipped: 0, rejected: [] as RejectedRow[] };
  for (const page of pages) {
    const reply = await send(page, false);
    if (reply.status !== 200) throw failureOf(reply, page, id, pages.length === 1);
    result.loaded += Number(reply.json.loaded);
    result.skipped += Number(reply.json.skipped);
    for (const { name, code, detail } of reply.json.rejected as RejectedRow[])
      result.rejected.push({ name, code, detail });
    onProgress?.(result.loaded + result.skipped + result.rejected.length, rows.length);
  }
  return result;
}

/** One row per counter. */
async function rowsOf(
  given: Iterable<LoadRow> | AsyncIterable<LoadRow>,
  mode: Page['mode'],
): Promise<PageRow[]> {
  if (
    typeof given !== 'object' ||
    given === null ||
    !(Symbol.iterator in given || Symbol.asyncIterator in given)
  )
    throw invalid(`the rows must be an iterable of { name, amount }; got ${show(given)}`);
  const rows = new Map<string, PageRow>();
  for await (const row of given) {
    checkOptions(row, ['name', 'amount', 'ttl', 'plan'], 'a row');
    const { name, plan } = row;
    if (typeof name !== 'string') throw invalid(`a row's name must be a string; got ${show(name)}`);
    const [amount, ttl] = [integerOf(`the amount of ${show(name)}`, row.amount), durationOf(row.ttl)];
    const earlier = rows.get(name);
    if (earlier !== undefined && mode === 'set')
      throw invalid(`${show(name)} is repeated, but can be set only once`);
    if (earlier !== undefined && (earlier.ttl !== ttl || earlier.plan !== plan))
      throw invalid(`${show(name)} is repeated with another TTL or plan`);
    rows.set(name, { name, amount: `${amount + BigInt(earlier?.amount ?? 0)}`, ttl, plan });
  }
  return [...rows.values()];
}

export function* pagesOf<Row extends PageRow>(rows: Iterable<Row>): Generator<Row[]> {
  let [page, characters] = [[] as Row[], 0];
  for (const row of rows) {
    characters += row.name.length;
    if (page.push(row) < PAGE.rows && characters < PAGE.characters) continue;
    yield page;
    [page, characters] = [[], 0];
  }
  if (page.length > 0) yield page;
}

/** Retries across the nodes, and resolves with a 200, with an error that no retry would change, or with the last one. */
export async function sendPage(nodes: Nodes, timeoutMs: number, page: Page): Promise<Reply> {
  const deadline = nodes.clock.monotonic() + timeoutMs;
  const headers = { 'Content-Type': 'application/json' };
  const request = { method: 'POST', path: '/load', headers, body: JSON.stringify(page) } as const;
  let [last, isRetry] = [NOT_SENT, false];
  for await (const attempt of nodes.attempts(page.id, deadline, { prefersLeader: true })) {
    const reply = await nodes.request(Object.assign(attempt, { timeoutMs: PAGE_ATTEMPT_MS }), request);
    reply.mayReplayOwnAttempt = isRetry;
    if (reply.status === 200 && !Array.isArray(reply.json.rejected))
      throw new QuorateError('bad-response', `expected the result of a load, but ${reply.reason}`);
    if (reply.status === 200 || isFinal(reply.status)) return reply;
    // A dead node must not hide why the others fail.
    if (reply.status !== 0 || last.status === 0) last = reply;
    isRetry ||= reply.isSent;
  }
  return last;
}

function reasonOf(reply: Reply, page: readonly PageRow[]): string {
  const row = page[Number(reply.json.row)];
  return row === undefined
    ? reply.reason
    : reply.reason.replace(/rows\[\d+\]/, () => `the row of ${show(row.name)}`);
}

function failureOf(reply: Reply, page: readonly PageRow[], id: string, isOnlyPage: boolean): QuorateError {
  const reason = reasonOf(reply, page);
  if (reply.code === 'key-too-old') return new QuorateError(reply.code, reason);
  if (isOnlyPage && isFinal(reply.status) && !reply.mayReplayOwnAttempt)
    return new NotCounted(reply.code, `nothing was loaded: ${reason}`);
  const message = `the load is unfinished, so call it again with the same id: ${reason}`;
  return new Unknown(message, id, new QuorateError(reply.code, reason));
}
