/** Lists, ranks and sums counters from this node's local values. */

import type { Socket } from 'node:net';
import {
  COUNTERS_PER_LIST,
  LISTED_PER_TURN,
  MAX_CONCURRENT_LISTS,
  MAX_NAME_BYTES,
  sharesOf,
} from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { OVERHEAD_BYTES } from '../../../base/overload/memory-budget.ts';
import { Pool } from '../../../base/overload/pool.ts';
import { MEMORY } from '../../../base/runtime/memory.ts';
import { NO_ASSIGNMENT } from '../../../counter/limits/policy.ts';
import { policySpellingsOf, prefixMistake } from '../../../counter/policy/prefixes.ts';
import type { Unavailable } from '../../../service/api/execute.ts';
import type { Listing } from '../../../service/api/service.ts';
import type { Client } from '../../../service/auth/access.ts';
import { invalid } from '../errors.ts';
import { counterDocs } from '../openapi/counters.ts';
import { planDocs } from '../openapi/plans.ts';
import { flag, type Parameter, pageLimit } from '../query.ts';
import { defaultTo, type HttpResponse, jsonResponse } from '../response.ts';
import { type App, type Call, perApp, type Route } from '../route.ts';
import { PAGED, scanBudget } from './paging.ts';
import { type PlanEntry, planEntryOf } from './plans.ts';
import { type Contender, leadersBy, type Order, orderParameter } from './ranking.ts';
import { RoundRobin } from './round-robin.ts';
import { availableOf, stockOf, unavailableResponse } from './values.ts';

/** Once the unfinished pages of lists take this share of the HTTP buffers, each token completes one at a time. */
const UNFINISHED_LISTS_SHARE = 1 / 8;
/** The tokens that may complete a page at the same time. */
const UNFINISHED_LISTS_TOKENS = 4;

export function nameParameter(name: string, description: string, example: string): Parameter<string> {
  const parse = (text: string) => {
    if (Buffer.byteLength(text) <= MAX_NAME_BYTES) return text;
    throw invalid(`${name} may have at most ${MAX_NAME_BYTES} bytes`);
  };
  return { name, parse, description, schema: { type: 'string', maxLength: MAX_NAME_BYTES }, example };
}

/** The permission must cover the whole prefix, because silently skipping counters would make a sum wrong. */
export const PREFIX = nameParameter(
  'prefix',
  'Includes only counters whose names start with this prefix.',
  'shop/',
);
export const AFTER = nameParameter('after', 'Starts the page after this name.', 'shop/apples');
const LIMIT = pageLimit(COUNTERS_PER_LIST, COUNTERS_PER_LIST, 'The maximum number of counters per page.');
const SUM = flag('sum', 'Responds like `GET /counters/sum` instead, but with a plain integer by default.');
const STALE = flag(
  'stale',
  'Returns possibly stale data instead of 503 if the node has no majority or is catching up.',
);
const AVAILABLE = flag(
  'available',
  'Uses the available stock instead of the value in plain text, in a sum and in a ranking.',
);
export const ORDER = orderParameter(
  'Returns the `limit` counters with the highest (`desc`) or lowest (`asc`) values, and those with equal values by name.',
);

export const LIST_PARAMETERS = [PREFIX, AFTER, LIMIT, SUM];

export const listRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/counters',
    summary: 'List counters by name, or rank them by value',
    cost: null,
    permission: 'read',
    scope: PREFIX,
    parameters: [...LIST_PARAMETERS, STALE, AVAILABLE, ORDER, PAGED],
    form: 'json',
    docs: counterDocs.list,
    handle(call, ctx) {
      checkSelection(call);
      const { args } = call;
      const order = args.get(ORDER);
      if (order === null && args.has(PAGED)) throw invalid('paged requires order');
      if (args.has(SUM)) defaultTo(ctx, 'text');
      if (order === null) return serveList(call);
      if (args.has(SUM)) throw invalid('order and sum cannot be combined');
      // It would pass for the next ten of a ranking.
      if (args.get(AFTER) && !args.has(PAGED))
        throw invalid('with order, after requires paged; to see more of a ranking, raise limit');
      return serveList(call, { socket: ctx.req.socket }, (...given) => rank(order, ...given));
    },
  },
  // OpenAPI can't make a response's schema depend on a parameter, so typed clients need a path of its own for sums.
  {
    method: 'GET',
    path: '/counters/sum',
    summary: 'Sum counters',
    cost: null,
    permission: 'read',
    scope: PREFIX,
    parameters: [PREFIX, STALE, AVAILABLE, PAGED, AFTER],
    form: 'json',
    docs: counterDocs.sum,
    handle(call) {
      checkSelection(call);
      return serveList(call, { isSum: true });
    },
  },
  {
    method: 'GET',
    path: '/plans',
    summary: "List counters' plans and assignments",
    permission: 'read',
    scope: PREFIX,
    parameters: [PREFIX, AFTER],
    form: 'json',
    docs: planDocs.list,
    handle(call) {
      checkSelection(call);
      return serveList(call, {}, listPlans);
    },
  },
];

/**
 * Rejects a PREFIX that can hardly be meant, because an empty result would pass for an answer. One that selects a counter is
 * meant, however odd it is, and so is one whose first page has been read.
 */
export function checkSelection({ app, args, client }: Call): void {
  const prefix = args.get(PREFIX) ?? '';
  const [mistake, others] = [prefixMistake(prefix), policySpellingsOf(prefix).slice(1)];
  if ((mistake === null && others.length === 0) || args.get(AFTER)) return;
  const hasRecords = (start: string) => {
    const page = app.service.list(null, 1, start, true);
    return page.type === 'unavailable' ? null : page.records.length > 0;
  };
  if (hasRecords(prefix) !== false) return;
  if (mistake !== null) throw invalid(`the prefix ${mistake}`);
  const meant = others.find((other) => client.may('read', other) && hasRecords(other));
  if (meant !== undefined)
    throw invalid(
      `no counter starts with ${quote(prefix)}, but some start with its other spelling, ${quote(meant)}`,
    );
}

type ListRequest = ReturnType<typeof listRequest>;

function listRequest({ args, client }: Call) {
  return {
    client,
    prefix: args.get(PREFIX) ?? '',
    after: args.get(AFTER) ?? '',
    limit: args.get(LIMIT) ?? COUNTERS_PER_LIST,
    isSum: args.has(SUM),
    isPaged: args.has(PAGED),
    /** If set, the scan ends once it closes. */
    socket: undefined as Socket | undefined,
    allowsStale: args.has(STALE),
    shown: args.has(AVAILABLE) ? ('available' as const) : ('value' as const),
  };
}

/** What the lists in progress have found so far. */
class UnfinishedLists {
  /** Estimated bytes, in the order in which the lists first found something. */
  readonly #lists = new Map<ListRequest, number>();
  #bytes = 0;

  /**
   * A sum or a list that has found nothing never waits. Neither does the oldest list, whose end makes room for the others. It may
   * have millions of deleted counters to skip, so the next few tokens continue their oldest lists too.
   */
  mayContinue(list: ListRequest): boolean {
    if (this.#bytes < UNFINISHED_LISTS_SHARE * MEMORY.httpBytes || !this.#lists.has(list)) return true;
    const ahead = new Set<Client>();
    for (const other of this.#lists.keys()) {
      if (other.client === list.client) return other === list;
      if (ahead.add(other.client).size === UNFINISHED_LISTS_TOKENS) break;
    }
    return false;
  }

  add(list: ListRequest, bytes: number): void {
    this.#lists.set(list, (this.#lists.get(list) ?? 0) + bytes);
    this.#bytes += bytes;
  }

  delete(list: ListRequest): void {
    this.#bytes -= this.#lists.get(list) ?? 0;
    this.#lists.delete(list);
  }
}

const unfinishedOf = perApp(() => new UnfinishedLists());

/**
 * Visits the counters whose names begin with `prefix`, in byte order, until `visit` returns false. It must report the
 * characters of each result that it keeps. Resolves to null, or to the reason why the node can't list its counters.
 */
async function visitPages(
  app: App,
  turns: RoundRobin,
  request: ListRequest,
  visit: (page: Listing, keep: (characters: number) => void) => boolean,
): Promise<Unavailable | null> {
  const { prefix, after, allowsStale } = request;
  const unfinished = unfinishedOf(app);
  const keep = (characters: number) => unfinished.add(request, OVERHEAD_BYTES + characters);
  let last = after === '' ? null : after;
  // Inside the loop, the page would stay in memory until the next turn. Values with a history are large.
  const visitNext = () => {
    const page = app.service.list(last, LISTED_PER_TURN, prefix, allowsStale);
    if (page.type === 'unavailable') return page;
    last = visit(page, keep) ? page.next : null;
    return null;
  };
  try {
    do {
      await turns.next(request.socket, () => unfinished.mayContinue(request));
      const failure = visitNext();
      if (failure !== null) return failure;
    } while (last !== null);
    return null;
  } finally {
    unfinished.delete(request);
  }
}

async function sum(app: App, turns: RoundRobin, request: ListRequest): Promise<HttpResponse> {
  let total = 0n;
  let [count, next]: [number, string | null] = [0, null];
  const hasTime = scanBudget(request.isPaged, app.service.clock);
  const failure = await visitPages(app, turns, request, (page) => {
    const { values, records } = page;
    for (const [, value] of values) total += request.shown === 'value' ? value.total : availableOf(value);
    [count, next] = [count + values.length, page.next];
    return hasTime(records.length);
  });
  if (failure !== null) return unavailableResponse(failure, {});
  const text = total.toString();
  const json = { sum: text, counters: count };
  // A plain integer would pass for the whole sum.
  if (request.isPaged) return jsonResponse({ ...json, next }, LOCAL);
  return { status: 200, headers: LOCAL, text, json };
}

async function list(app: App, turns: RoundRobin, request: ListRequest): Promise<HttpResponse> {
  const { prefix, limit, shown } = request;
  const found: ({ name: string } & Stock)[] = [];
  const failure = await visitPages(app, turns, request, ({ values }, keep) => {
    for (const [name, value] of values) {
      const stock = stockOf(value);
      found.push({ name, ...stock });
      keep(name.length + stock.value.length);
    }
    return found.length <= limit;
  });
  if (failure !== null) return unavailableResponse(failure, {});
  const counters = found.slice(0, limit);
  const next = found.length > limit ? (counters.at(-1)?.name ?? null) : null;
  const link = linkTo(request, { prefix, after: next ?? '', limit: `${limit}` });
  return {
    status: 200,
    headers: next === null ? LOCAL : { ...LOCAL, Link: link },
    get text() {
      return counters.map((one) => `${encodeURIComponent(one.name)} ${one[shown]}\n`).join('');
    },
    json: { counters, next },
  };
}

type Stock = ReturnType<typeof stockOf>;

async function rank(order: Order, app: App, turns: RoundRobin, request: ListRequest): Promise<HttpResponse> {
  const { prefix, limit, shown } = request;
  // A value with a history is too large to keep.
  const leaders = leadersBy<Contender & { stock?: Stock }>(order, limit);
  const hasTime = scanBudget(request.isPaged, app.service.clock);
  let [scanned, kept, next]: [number, number, string | null] = [0, 0, null];
  const failure = await visitPages(app, turns, request, (page, keep) => {
    for (const [name, value] of page.values) {
      const amount = shown === 'value' ? value.total : availableOf(value);
      if (!leaders.admits({ name, amount })) continue;
      const stock = stockOf(value);
      leaders.add({ name, amount, stock });
      if (kept++ < 2 * limit) keep(name.length + stock.value.length);
    }
    [scanned, next] = [scanned + page.values.length, page.next];
    return hasTime(page.records.length);
  });
  if (failure !== null) return unavailableResponse(failure, {});
  const ranked = leaders.sorted();
  const link = linkTo(request, { prefix, after: next ?? '', limit: `${limit}`, order, paged: '' });
  return {
    status: 200,
    headers: next === null ? LOCAL : { ...LOCAL, Link: link },
    text: ranked.map(({ name, amount }) => `${encodeURIComponent(name)} ${amount}\n`).join(''),
    json: { counters: ranked.map(({ name, stock }) => ({ name, ...stock })), scanned, next },
  };
}

function linkTo({ allowsStale, shown }: ListRequest, query: Record<string, string>): string {
  const flags = `${allowsStale ? '&stale' : ''}${shown === 'value' ? '' : '&available'}`;
  return `</counters?${new URLSearchParams(query)}${flags}>; rel="next"`;
}

/** The counters that exist, and the customers who have only a subscription, usage, credits or holds. */
export function namesInUse({ records, values, assignments, withHolds }: Listing): string[] {
  const existing = new Set(values.map(([name]) => name));
  return records.filter((name) => existing.has(name) || assignments?.has(name) || withHolds?.includes(name));
}

/** A page reads a fixed number of records, so its work is bounded however many of them are deleted. */
async function listPlans(app: App, turns: RoundRobin, request: ListRequest): Promise<HttpResponse> {
  const counters: PlanEntry[] = [];
  let [read, next]: [number, string | null] = [0, null];
  const failure = await visitPages(app, turns, request, (page, keep) => {
    const { records, values, assignments } = page;
    const existing = new Set(values.map(([name]) => name));
    for (const name of records) {
      if (!existing.has(name) && !assignments?.has(name)) continue;
      const assignment = assignments?.get(name) ?? NO_ASSIGNMENT;
      counters.push(planEntryOf(app.service, name, assignment));
      keep(name.length + assignment.length);
    }
    [read, next] = [read + records.length, page.next];
    return read < COUNTERS_PER_LIST;
  });
  if (failure !== null) return unavailableResponse(failure, {});
  return jsonResponse({ counters, next }, LOCAL);
}

const LOCAL = { 'Counter-Consistency': 'local' };

const turnsOf = perApp(() => new RoundRobin());
const poolOf = perApp(() => new Pool('concurrent list and sum requests', sharesOf(MAX_CONCURRENT_LISTS)));

/** Serves a list, a ranking or a sum. */
export function serveList(
  call: Call,
  overrides: Partial<ListRequest> = {},
  serve = list,
): Promise<HttpResponse> {
  const request = { ...listRequest(call), ...overrides };
  return scanning(call, (turns) => (request.isSum ? sum : serve)(call.app, turns, request));
}

/** A scan may cover a whole prefix, so only a few run at a time and they take turns. */
export async function scanning(
  { app, client }: Call,
  scan: (turns: RoundRobin) => Promise<HttpResponse>,
): Promise<HttpResponse> {
  const pool = poolOf(app);
  const rejection = client.take(pool);
  if (rejection !== null) return unavailableResponse(rejection, {});
  try {
    return await scan(turnsOf(app));
  } finally {
    pool.release(client);
  }
}
