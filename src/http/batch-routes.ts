/** Increments many counters in one request. It is not a transaction: each counter has its own outcome. */
import type Router from '@koa/router';
import type { CounterWrite } from '../api/execute.ts';
import { type KeyName, withKey } from '../api/keys.ts';
import { quote } from '../api/quote.ts';
import type { Add } from '../counter/ops/add.ts';
import {
  BOUNDS_PER_TURN,
  COUNTERS_PER_BATCH,
  MAX_ALL_OR_NOTHING,
  MAX_ALL_OR_NOTHING_BODY,
  MAX_BATCH_LINE,
  MAX_IMPORT_BODY,
} from '../limits.ts';
import { ALL_OR_NOTHING_PARAMETERS, serveAllOrNothing } from './all-or-nothing.ts';
import { type Answer, defaultTo, respond } from './answer.ts';
import { demand } from './authenticator.ts';
import { readBody, textOf } from './body.ts';
import { answerOf, parseAmount, type RouteOptions } from './counter-routes.ts';
import { badRequest, within } from './errors.ts';
import {
  BATCH_EXAMPLE,
  batchItemOf,
  checkFields,
  countersOf,
  ITEM_EXAMPLE,
  isJson,
  parseObject,
  queryWith,
} from './json.ts';
import { keyOf, replayed } from './keys.ts';
import { ADD_PARAMETERS, addOperationOf } from './operations.ts';
import { type Clock, expiryOf, invalid, parametersOf } from './parameters.ts';
import { RoundRobin } from './round-robin.ts';
import { decodeName, targetOf } from './target.ts';

interface Addition {
  readonly name: string;
  readonly amount: bigint;
  /** Present if the counter has bounds or other parameters of its own. */
  readonly operation?: Add;
}

const PARAMETERS = ['expire', ...ALL_OR_NOTHING_PARAMETERS];
const EXPECTED = `expected 1 to ${COUNTERS_PER_BATCH} lines like "apples 5"`;

/** An object that can't be a line: it is empty, is spread over several lines, or starts with a list of objects. */
const NOT_A_LINE = /^\s*\{\s*(?:[\n}]|"\w+"\s*:\s*\[\s*\{)/;
const BARE_LIST = /^\s*\[\s*\{\s*"/;

/** Whether the body is one JSON value rather than lines. Near misses count, so that their errors show the right shape. */
function isDocument(body: string): boolean {
  return isJson(body) ? /"counters"\s*:/.test(body) || NOT_A_LINE.test(body) : BARE_LIST.test(body);
}

function documentOf(query: string, body: string, isAll: boolean) {
  const json = parseObject('the body', body, BATCH_EXAMPLE, isAll ? MAX_ALL_OR_NOTHING : COUNTERS_PER_BATCH);
  checkFields(json, ['counters', ...PARAMETERS]);
  const { counters, ...fields } = json;
  return { query: queryWith(query, fields), counters };
}

function linesOf(body: string): string[] {
  // The limit stops a body of millions of empty lines early.
  const lines = body.split(/\r?\n/, COUNTERS_PER_BATCH + 2);
  if (lines.at(-1) === '') lines.pop();
  if (lines.length === 0 || lines.length > COUNTERS_PER_BATCH)
    throw badRequest(`${EXPECTED}; got ${lines.length === 0 ? 0 : 'more'}; nothing was changed`);
  return lines;
}

/** Parses every item with `parse`, and waits for another `turn` whenever it has parsed enough bounds. */
async function additionsOf<T>(
  items: readonly T[],
  parse: (item: T, at: number) => Addition,
  turn: () => Promise<void>,
): Promise<Addition[]> {
  const additions: Addition[] = [];
  let bounded = 0;
  for (const item of items) {
    const addition = parse(item, additions.length);
    additions.push(addition);
    if (addition.operation !== undefined && ++bounded % BOUNDS_PER_TURN === 0) await turn();
  }
  return additions;
}

/** Parses a line like `apples 5`, with a percent-encoded name, or like `{"name": "apples", "amount": 5}`. */
function fromLine(line: string, query: string, clock: Clock): Addition {
  if (line.length > MAX_BATCH_LINE) throw badRequest(`a line may have at most ${MAX_BATCH_LINE} characters`);
  if (!line.startsWith('{')) return fromText(line);
  return fromJson(parseObject('a line', line, ITEM_EXAMPLE), query, clock);
}

const LINE = /^[ \t]*([^ \t]+)[ \t]+([^ \t]+)[ \t]*$/;

/** The name may also be raw UTF-8, since a body is not restricted to the characters of a URL. */
function fromText(line: string): Addition {
  const [, name, amount] = LINE.exec(Buffer.from(line).toString('latin1')) ?? [];
  if (name === undefined || amount === undefined)
    throw badRequest(`expected a name and a number, like "apples 5"; got ${quote(line)}`);
  return { name: decodeName(name), amount: parseAmount(amount, 'the amount') };
}

/** `query` has the parameters of the whole batch. */
function fromJson(json: unknown, query: string, clock: Clock): Addition {
  const item = batchItemOf(json, ADD_PARAMETERS, query);
  if (item.query === query) return { name: item.name, amount: parseAmount(item.amount, 'amount') };
  const operation = addOperationOf(item.query, item.amount, clock, 'amount');
  return { name: item.name, amount: operation.amount, operation };
}

/** A key covers one operation per counter, so with a key the amounts of each counter are merged. */
function requestsOf(
  additions: readonly Addition[],
  key: KeyName | null,
  query: string,
  clock: Clock,
): CounterWrite[] {
  return (key === null ? additions : merged(additions)).map(({ name, amount, operation }) => {
    if (key === null && query === '' && operation === undefined)
      return { type: 'sum', counter: name, amount };
    const add = operation ?? addOperationOf(query, `${amount}`, clock, 'amount');
    return { type: 'operations', counter: name, operations: [key === null ? add : withKey(add, key)] };
  });
}

function merged(additions: readonly Addition[]): Addition[] {
  const byName = new Map<string, Addition>();
  for (const addition of additions) {
    const { name, amount, operation } = addition;
    const earlier = byName.get(name);
    if (earlier !== undefined && (earlier.operation ?? operation) !== undefined)
      throw invalid(
        `with an Idempotency-Key, a counter with bounds may appear only once; got ${quote(name)} twice`,
      );
    byName.set(name, earlier === undefined ? addition : { name, amount: earlier.amount + amount });
  }
  return [...byName.values()];
}

function batchAnswer(requests: readonly CounterWrite[], answers: readonly Answer[]): Answer {
  const lines = requests.map(({ counter: name }, at) => {
    const { text = '', headers, json } = answers[at] ?? {};
    const outcome = headers?.['Counter-Outcome'] ?? 'unknown';
    const result =
      outcome === 'counted' || outcome === 'recorded' ? text : `${outcome} ${json?.code} ${text}`.trim();
    return { text: `${encodeURIComponent(name)} ${result}\n`, json: { name, outcome, ...json } };
  });
  const [first = 'unknown', ...others] = new Set(lines.map(({ json }) => json.outcome));
  const answer = {
    status: 200,
    headers: { 'Counter-Outcome': others.length === 0 ? first : 'unknown' },
    text: lines.map(({ text }) => text).join(''),
    json: { counters: lines.map(({ json }) => json) },
  };
  return answers.every(({ json }) => json.replayed) ? replayed(answer) : answer;
}

export function mountBatches(router: Router, options: RouteOptions): void {
  const { api, authenticator, bodyTimeoutMs } = options;
  const turns = new RoundRobin();
  router.post('/counters', async (ctx) => {
    const target = targetOf(ctx.url);
    const isAll = parametersOf(target.query, PARAMETERS).has('all');
    const bytes = await readBody(ctx, isAll ? MAX_ALL_OR_NOTHING_BODY : MAX_IMPORT_BODY, bodyTimeoutMs);
    const turn = () => turns.next(ctx.req.socket);
    if (!isAll) await turn();
    const body = textOf(
      bytes,
      `${isAll ? `expected JSON like ${BATCH_EXAMPLE}` : EXPECTED}; nothing was changed`,
    );
    const hasDocument = isAll || isDocument(body);
    if (hasDocument) defaultTo(ctx, 'json');
    const { query, counters } = hasDocument
      ? documentOf(target.query, body, isAll)
      : { ...target, counters: null };
    const parameters = new URLSearchParams(query);
    if (parameters.has('all')) return serveAllOrNothing(ctx, query, counters, options);
    const misplaced = ALL_OR_NOTHING_PARAMETERS.find((name) => parameters.has(name));
    if (misplaced !== undefined) throw invalid(`${misplaced} requires all, like ?all&hold=cart-7&ttl=60s`);
    const { service } = api;
    const shared = expiryOf(parameters) === null ? '' : query;
    const key = keyOf(ctx.req.headers, service);
    const item = (json: unknown, at: number) =>
      within(
        () => `counters[${at}]`,
        () => fromJson(json, shared, service),
      );
    const line = (text: string, at: number) =>
      within(
        () => `line ${at + 1}`,
        () => fromLine(text, shared, service),
      );
    const additions = await (hasDocument
      ? additionsOf(countersOf(counters, COUNTERS_PER_BATCH), item, turn)
      : additionsOf(linesOf(body), line, turn));
    const client = authenticator.clientFrom(ctx.req);
    for (const { name } of additions) demand(client, 'add', name);
    const execute = client.limit(api);
    const requests = requestsOf(additions, key, shared, service);
    const answer = (request: CounterWrite) =>
      new Promise<Answer>((resolve) =>
        execute(request, (result) => resolve(answerOf(request, result, service))),
      );
    // They all reach the engine in one turn, so they share one frame and one flush.
    respond(ctx, batchAnswer(requests, await Promise.all(requests.map(answer))));
  });
}
