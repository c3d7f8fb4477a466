/** SCAN and DBSIZE. They page through only the name ranges that the client may read. */

import { hash, randomBytes } from 'node:crypto';
import type { Listing, NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { compareNames } from '../counter/name-order.ts';
import { CACHED_CURSORS, COUNTERS_PER_LIST, LISTED_PER_TURN } from '../limits.ts';
import { CommandError, integerIn, Options, SYNTAX } from './arguments.ts';
import { Glob } from './glob.ts';
import { STRING_BYTES } from './memory.ts';
import { array, bulk, integer, type Work } from './reply.ts';

export interface Keyspace {
  readonly service: NodeService;
  readonly cursors: Cursors;
  readonly client: Client | null;
  /**
   * The counters that later commands in the same transaction created or deleted, and whether each one existed before.
   * A scan needs this because all of a transaction's writes are applied before it runs.
   */
  readonly rewind: () => ReadonlyMap<string, boolean>;
}

/** Units of work for opening a range in the store. */
const SEEK_COST = 8;

/** Reads up to `limit` records after the name `after`. Throws a CommandError. */
function* pagesOf(
  { service, client }: Keyspace,
  after: string | null,
  limit: number,
): Generator<Listing, void> {
  let left = limit;
  for (const prefix of client?.readablePrefixes() ?? []) {
    if (after !== null && !after.startsWith(prefix) && compareNames(after, prefix) > 0) continue;
    let last = after;
    do {
      // The token can lose permissions between pages.
      if (left === 0 || !client?.may('read', prefix)) break;
      const page = service.list(last, Math.min(left, LISTED_PER_TURN), prefix);
      if (page.type !== 'page') throw new CommandError(`NOREPLICAS ${page.reason}`);
      left -= page.records.length;
      last = page.next;
      yield page;
    } while (last !== null);
  }
}

const costOf = ({ records }: Listing) => SEEK_COST + records.length;

/** https://redis.io/docs/latest/commands/scan/ */
export function* scan(args: readonly string[], keyspace: Keyspace): Work {
  const { cursors } = keyspace;
  const { glob, limit, wantsStrings } = scanOptions(args);
  let holds = glob.bytes;
  yield { holds };
  yield glob.compileCost;
  const after = yield* positionOf(args[1] ?? '', keyspace);
  const rewound = keyspace.rewind();
  const found: string[] = [];
  let [read, last] = [0, ''];
  for (const page of pagesOf(keyspace, after, limit)) {
    const existing = new Set(page.values.map(([name]) => name));
    read += page.records.length;
    last = page.records.at(-1) ?? last;
    // An upper bound: it includes names that turn out not to match.
    for (const name of page.records) holds += name.length + 2 * STRING_BYTES;
    yield { holds };
    yield costOf(page);
    for (const name of wantsStrings ? page.records : []) {
      if (!(rewound.get(name) ?? existing.has(name))) continue;
      if (glob.matches(name)) found.push(bulk(name));
      yield glob.matchCost(name);
    }
  }
  yield array([bulk(read < limit ? '0' : cursors.issue(last)), array(found)]);
}

function scanOptions(args: readonly string[]) {
  const options = new Options(args, 2);
  let [pattern, count, wantsStrings] = ['*', 10, true];
  while (options.areLeft) {
    const word = options.word();
    if (word === 'MATCH') pattern = options.value();
    else if (word === 'COUNT') count = Number(integerIn(options.value()));
    else if (word === 'TYPE') wantsStrings = options.word() === 'STRING';
    else throw new CommandError(SYNTAX);
  }
  if (count < 1) throw new CommandError(SYNTAX);
  return { glob: new Glob(pattern), limit: Math.min(count, COUNTERS_PER_LIST), wantsStrings };
}

const CURSOR = /^[1-9][0-9]{0,15}$/;

/** The name after which the scan continues, or null for the start. Throws a CommandError. */
function* positionOf(cursor: string, keyspace: Keyspace): Generator<number, string | null, void> {
  if (cursor === '0') return null;
  const { cursors, client } = keyspace;
  const cached = cursors.use(cursor);
  if (cached !== undefined && client?.may('read', cached)) return cached;
  for (const page of CURSOR.test(cursor) ? pagesOf(keyspace, null, Infinity) : []) {
    const name = page.records.find((record) => cursors.cursorOf(record) === cursor);
    yield costOf(page);
    if (name !== undefined) return name;
  }
  throw new CommandError('ERR invalid cursor: restart the scan at 0');
}

/** https://redis.io/docs/latest/commands/dbsize/ */
export function* dbsize(_: readonly string[], keyspace: Keyspace): Work {
  // Throws if this node may be missing counters, which the store's estimate would hide.
  pagesOf(keyspace, null, 1).next();
  yield integer(yield* countKeys(keyspace));
}

/**
 * The number of counters that the client may read. For a large store, a client that may read them all gets the store's
 * estimate, which includes deleted counters. Throws a CommandError.
 */
export function* countKeys(keyspace: Keyspace): Generator<number, number, void> {
  const { service, client } = keyspace;
  const rewound = keyspace.rewind();
  if (client?.may('read', '')) {
    const createdLater = [...rewound.values()].filter((existed) => !existed).length;
    const estimate = service.stats().counters - createdLater;
    yield SEEK_COST;
    // A node that has not joined a cluster can't list counters, but clients need its INFO to connect.
    if (estimate >= COUNTERS_PER_LIST || service.list(null, 1).type !== 'page') return estimate;
  }
  let count = 0;
  for (const page of pagesOf(keyspace, null, Infinity)) {
    count += page.values.filter(([name]) => !rewound.has(name)).length;
    count += page.records.filter((name) => rewound.get(name) === true).length;
    yield costOf(page);
  }
  return count;
}

/**
 * SCAN cursors. A scan continues after a name, but clients need a number, so a cursor is a hash of that name. It belongs
 * to no connection and never expires: the node caches recent names, and finds any other by searching its records,
 * which outlive their counters. The hash is keyed, so that clients can't choose names that collide.
 */
export class Cursors {
  readonly #key = randomBytes(16).toString('hex');
  /** Names by cursor, oldest first. Used cursors are kept apart, so that a long scan doesn't evict a paused one. */
  readonly #unused = new Map<string, string>();
  readonly #used = new Map<string, string>();

  /** Never 0, and below 2^53, because some JavaScript clients parse it as a number. */
  cursorOf(name: string): string {
    return `${1 + Number.parseInt(hash('sha256', this.#key + name).slice(0, 13), 16)}`;
  }

  /** Returns the cursor that continues after `name`. */
  issue(name: string): string {
    const cursor = this.cursorOf(name);
    remember(this.#unused, cursor, name);
    return cursor;
  }

  /** The name behind `cursor`, or undefined if it is not cached. */
  use(cursor: string): string | undefined {
    const name = this.#unused.get(cursor) ?? this.#used.get(cursor);
    if (name === undefined) return undefined;
    this.#unused.delete(cursor);
    // Not `cursor`, which keeps the client's whole packet alive.
    remember(this.#used, this.cursorOf(name), name);
    return name;
  }
}

function remember(cache: Map<string, string>, cursor: string, name: string): void {
  cache.delete(cursor);
  cache.set(cursor, name);
  if (cache.size <= CACHED_CURSORS) return;
  const [oldest = ''] = cache.keys();
  cache.delete(oldest);
}
