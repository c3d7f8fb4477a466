/** The calls that scan a whole prefix. Each is a series of short requests, so it reports progress, and fails over without starting again. */

import {
  checkFunctions,
  checkOptions,
  type DeleteOptions,
  invalid,
  KEY_OPTIONS,
  keyHeaders,
  queryOf,
  show,
} from './arguments.ts';
import type { Clock } from './clock.ts';
import { QuorateError, Unknown } from './errors.ts';
import { serializable } from './json.ts';
import { randomId } from './keys.ts';
import { MIN_RETENTION_MS } from './limits.ts';
import { type Counter, type Reads, type Stock, type SumOptions, stockIn } from './reads.ts';
import { integerIn, type Reply } from './reply.ts';
import type { Writes } from './writes.ts';

export async function sum(reads: Reads, options: SumOptions): Promise<bigint> {
  checkOptions(options, ['prefix', 'available']);
  const { prefix = '', available } = options;
  let total = 0n;
  for await (const reply of pagesOf(reads, '/counters/sum', { prefix }, available))
    total += integerIn(reply.json.sum, reply);
  return total;
}

async function* pagesOf(
  reads: Reads,
  path: string,
  parameters: Readonly<Record<string, string>>,
  available: boolean | undefined,
): AsyncGenerator<Reply> {
  const { prefix } = parameters;
  if (typeof prefix !== 'string') throw invalid(`prefix must be a string; got ${show(prefix)}`);
  for (let after: string | null = ''; after !== null;) {
    const reply = await reads.get(
      prefix,
      path + queryOf({ ...parameters, after }, { paged: true, available }),
    );
    after = nextOf(reply);
    yield reply;
  }
}

export interface RankOptions {
  /** Ranks only counters whose names start with this prefix. */
  readonly prefix?: string | undefined;
  /** `desc`, the default, puts the highest values first. Equal ones are in the order of their names. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** The number of counters, up to 1,000. Defaults to 10. */
  readonly limit?: number | undefined;
  /** Ranks by the available stock instead of the value. */
  readonly available?: boolean | undefined;
  /** Called after each request with the number of counters that have been compared. To stop, throw. */
  readonly onProgress?: ((scanned: number) => void) | undefined;
}

export async function rank(reads: Reads, options: RankOptions): Promise<(Counter & Stock)[]> {
  checkOptions(options, ['prefix', 'order', 'limit', 'available', 'onProgress']);
  const { prefix = '', order = 'desc', limit = 10, available, onProgress } = options;
  checkFunctions({ onProgress });
  const [field, sign] = [available ? 'available' : 'value', order === 'asc' ? 1 : -1] as const;
  let leaders: (Counter & Stock)[] = [];
  let scanned = 0;
  for await (const reply of pagesOf(reads, '/counters', { prefix, order, limit: `${limit}` }, available)) {
    const page = (reply.json.counters as Reply['json'][]).map((one) =>
      serializable({ name: String(one.name), ...stockIn(one, reply) }),
    );
    // The pages come in the order of their names, and the sort is stable.
    leaders = [...leaders, ...page].sort((a, b) => sign * Number(a[field] - b[field])).slice(0, limit);
    scanned += Number(reply.json.scanned);
    onProgress?.(scanned);
  }
  return leaders;
}

export interface Deleted {
  /** The number of counters. It lacks those that an attempt deleted whose response was lost. */
  readonly matched: number;
  /** How many of them have usage history, credits or a subscription. */
  readonly customers: number;
  /** The first few names. */
  readonly examples: readonly string[];
}

export interface DeletePrefixOptions<S extends string = string> extends DeleteOptions<S> {
  /** An idempotency key for each of the counters. A call that repeats it leaves those alone that an earlier one has deleted. */
  readonly key?: string | undefined;
  /** Only counts the counters, and checks that the token may delete them. */
  readonly dryRun?: boolean | undefined;
  /** Called after each request with the result so far. To stop, throw. */
  readonly onProgress?: ((deleted: Deleted) => void) | undefined;
}

const EXAMPLES = 5;

export async function deletePrefix(
  clock: Clock,
  reads: Reads,
  writes: Writes,
  prefix: string,
  options: DeletePrefixOptions,
): Promise<Deleted> {
  checkOptions(options, ['erase', 'note', 'dryRun', 'onProgress', ...KEY_OPTIONS]);
  const { erase, note, dryRun, onProgress, key, retention } = options;
  checkFunctions({ onProgress });
  if (typeof prefix !== 'string' || prefix === '')
    throw invalid(`the prefix must be a non-empty string; got ${show(prefix)}`);
  if (key === null) throw invalid('deletePrefix always uses a key, so key cannot be null');
  // The key keeps a delayed attempt from deleting what was written after the call. It may reach beyond its retry, so all pages share it.
  const mayRepeat = key !== undefined;
  const own =
    mayRepeat || retention !== undefined
      ? { key, retention }
      : { key: randomId(clock), retention: MIN_RETENTION_MS };
  const target = {
    name: prefix,
    method: 'DELETE',
    headers: keyHeaders(own),
    key: own.key,
    mayRepeat,
    hasBriefKey: !mayRepeat,
  } as const;
  const send = (path: string) =>
    dryRun ? reads.get(prefix, path, 'DELETE') : writes.one({ ...target, path });
  let total: Deleted = { matched: 0, customers: 0, examples: [] };
  for (let after: string | null = ''; after !== null;) {
    const path = `/counters${queryOf({ prefix, note, after }, { paged: true, erase, dryRun })}`;
    const reply: Reply = await send(path).catch((error: QuorateError) => {
      if (dryRun || total.matched === 0) throw error;
      const reason = `the deletion stopped after ${total.matched} counters, so repeat it to delete the rest: ${error.message}`;
      throw new Unknown(reason, own.key, error.cause instanceof QuorateError ? error.cause : error);
    });
    after = nextOf(reply);
    total = {
      matched: total.matched + Number(reply.json.matched),
      customers: total.customers + Number(reply.json.customers),
      examples: [...total.examples, ...(reply.json.examples as string[])].slice(0, EXAMPLES),
    };
    onProgress?.(total);
  }
  return total;
}

/** Throws unless the reply is a whole page. */
function nextOf({ json, reason }: Reply): string | null {
  const { next } = json;
  if (next === null || typeof next === 'string') return next;
  throw new QuorateError('bad-response', `expected a whole page, but ${reason}`);
}
