/** The dashboard's search for counters, and its view of customers, which are the counters under a policy (docs/operate/dashboard.md). */

import { MAX_NAME_BYTES } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { compareNames } from '../../../consensus/index.ts';
import { creditsLeft, EMPTY_ACCOUNT, NO_EXPIRY } from '../../../counter/accounts/credits.ts';
import { withMoves } from '../../../counter/limits/moves.ts';
import { applyOperation } from '../../../counter/operation.ts';
import type { Assign, Decide } from '../../../counter/ops/assign.ts';
import type { SetValue } from '../../../counter/ops/set.ts';
import { subscriptionIn } from '../../../counter/policy/assignment.ts';
import { boundsJson } from '../../../counter/policy/bounds.ts';
import { overriding, subscribing } from '../../../counter/policy/change.ts';
import type { DefinedPolicy } from '../../../counter/policy/policies.ts';
import { type CounterState, valueIn } from '../../../counter/state/state.ts';
import { valueAt } from '../../../counter/value.ts';
import type { Read } from '../../../service/api/execute.ts';
import { isShadowName } from '../../../service/api/names.ts';
import { assignablePolicy } from '../../../service/api/shadow.ts';
import { outermost } from '../../../service/auth/access.ts';
import { Leaders } from '../../../service/statistics/leaders.ts';
import type { RememberedRejection } from '../../../service/statistics/rejections.ts';
import { authorize } from '../authorization.ts';
import { HttpProblem, invalid } from '../errors.ts';
import { parseObject, writeFormat } from '../json.ts';
import { flag } from '../query.ts';
import type { HttpResponse } from '../response.ts';
import type { App, Call, Route } from '../route.ts';
import { type Copy, type Details, detailsOf, readCopy } from './activity.ts';
import { serveSet } from './counters.ts';
import { grantWarning } from './credits.ts';
import { DASHBOARD_TOP, onlyJson, queryPeers, textParameter } from './dashboard.ts';
import { rankedSlice, storedNames } from './dashboard-scan.ts';
import { AFTER, nameParameter, ORDER, scanning } from './lists.ts';
import { bodyInteger, NOTE } from './parameters.ts';
import { waitingCreditsWarning, withBody } from './plans.ts';
import type { RoundRobin } from './round-robin.ts';
import { failureResponse, unavailableResponse } from './values.ts';

/** The counters on one page of a search, not counting the exact matches. */
export const DASHBOARD_PAGE = 20;
/** A search seeks once for each policy and spelling. With more policies, it tries only the text as it was typed. */
const MAX_POLICIES_FOR_SPELLINGS = 100;

const SEARCH = nameParameter('search', "The start of a name, with or without its policy's prefix.", 'acme');
const NAMES = { ...nameParameter('name', "A counter's name.", 'api:acme'), maxItems: DASHBOARD_PAGE };
const SUBSCRIPTION = textParameter('subscription', 'The JSON of a new subscription.');
const OVERRIDE = textParameter('override', 'The JSON of a new override.');
const END = textParameter('end', 'The ID of an override to end.');
const EXPECTED = textParameter(
  'expected',
  'The JSON of the subscription that the change was previewed against.',
);
const CREDITS = textParameter('credits', 'An amount of credits to grant or, if it is negative, to revoke.');
const RESET = flag('reset', 'Resets the quota.');

/** Unlike a delete, it keeps the customer in the list. */
const SET_TO_ZERO: SetValue = { type: 'set', total: 0n, expiry: { type: 'never' }, only: [] };

export const customerRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/dashboard/customers',
    summary: 'Search for counters',
    permission: 'token',
    parameters: [SEARCH, AFTER],
    docs: 'unlisted',
    handle: (call) => scanning(call, (turns) => search(call, turns)),
  },
  {
    method: 'GET',
    path: '/dashboard/ranking',
    summary: 'Rank the counters that match a search, a slice at a time',
    permission: 'token',
    parameters: [SEARCH, AFTER, ORDER],
    docs: 'unlisted',
    handle: (call) => scanning(call, (turns) => ranking(call, turns)),
  },
  {
    method: 'GET',
    path: '/dashboard/rows',
    summary: "Read some counters' rows of the list",
    permission: 'token',
    parameters: [NAMES],
    docs: 'unlisted',
    handle: namedRows,
  },
  {
    method: 'GET',
    path: '/dashboard/customers/{name}',
    summary: "Read a counter's details, and its latest rejection on any node",
    permission: 'read',
    docs: 'unlisted',
    handle: show,
  },
  {
    method: 'GET',
    path: '/dashboard/customers/{name}/preview',
    summary: "Read a customer's details before and after a change, without making it",
    permission: 'assign',
    parameters: [SUBSCRIPTION, OVERRIDE, END, CREDITS, RESET],
    docs: 'unlisted',
    handle: preview,
  },
  {
    ...withBody('{"plan": "pro"}', (policy, json, { args }) =>
      ifUnchanged(subscribing(policy, json), args.get(EXPECTED)),
    ),
    method: 'PUT',
    path: '/dashboard/customers/{name}/plan',
    summary: "Replace a customer's subscription, unless someone else has in the meantime",
    permission: 'assign',
    form: 'json',
    parameters: [EXPECTED, NOTE],
    docs: 'unlisted',
  },
  // A set needs `add`, with which support could also charge the customer.
  {
    method: 'POST',
    path: '/dashboard/customers/{name}/reset',
    summary: "Reset a customer's quota",
    permission: 'assign',
    form: 'json',
    parameters: [NOTE],
    docs: 'unlisted',
    serve(call, done) {
      requirePolicy(call, true);
      serveSet(call, SET_TO_ZERO, done);
    },
  },
  {
    method: 'GET',
    path: '/dashboard/rejections',
    summary: "List this node's rejections for one page of a search, or for some names",
    permission: 'token',
    parameters: [SEARCH, AFTER, NAMES],
    docs: 'unlisted',
    handle: (call) =>
      onlyJson({
        rejections: call.args.has(NAMES)
          ? rejectionsOf(call.app, namesIn(call))
          : rejectionsFor(call, searchedPrefixes(call)),
      }),
  },
  {
    method: 'GET',
    path: '/dashboard/rejections/{name}',
    summary: "Read a customer's latest rejection on this node",
    permission: 'read',
    docs: 'unlisted',
    handle: ({ app, name }) => onlyJson({ rejections: rejectionsOf(app, [name]) }),
  },
];

/** The proposer checks the assignment that a change was decided against, so this condition is atomic. */
function ifUnchanged(operation: Assign, expected: string | null): Assign {
  const decide: Decide = (context) =>
    JSON.stringify(subscriptionIn(context.assignment)) === expected
      ? (operation.decide as Decide)(context)
      : { type: 'invalid', reason: 'the plan was changed in the meantime, so start again' };
  return { ...operation, decide };
}

function rejectionJson({ service }: App, name: string, { time, amount, plan, limits }: RememberedRejection) {
  return {
    name,
    node: service.self,
    time,
    amount: `${amount}`,
    limits,
    /** Null if the customer had none, and for a commit. */
    plan: plan?.name ?? null,
    bounds: plan && boundsJson(plan.bounds, assignablePolicy(service, name)?.history),
  };
}

export type LatestRejection = ReturnType<typeof rejectionJson>;

export interface Customer extends Details {
  /** False if the cluster has nothing under this name, which may be mistyped. */
  readonly isKnown: boolean;
  readonly rejection: LatestRejection | null;
  /** When the details were read, as a Unix time in milliseconds. A browser's clock may be wrong. */
  readonly time: number;
}

/** The response of `GET /dashboard/customers/NAME`. */
export interface CustomerReport {
  readonly customer: Customer;
  /** Those of its policy. */
  readonly plans: readonly string[];
  readonly mayAssign: boolean;
  /** The counters with the same name after the prefix of another policy. */
  readonly related: readonly string[];
  /** The nodes whose rejections are unknown. */
  readonly silentNodes: number;
}

/** The response of `GET /dashboard/customers`. Its customers have only their open periods. */
export interface SearchResults {
  /** Any counters, with a null `plan` if they are under no policy. The exact matches come first, and the rest by name. */
  readonly customers: readonly Customer[];
  readonly next: string | null;
  /** The latest to be rejected. Only on the first page without a search. */
  readonly rejected: readonly Customer[];
  /** The first few names that the whole text may mean, whether or not they exist. */
  readonly meant: readonly string[];
  /** Those of them that can be given a plan. */
  readonly assignable: readonly string[];
  /** The prefixes that the token may read. */
  readonly readable: readonly string[];
}

/** The response of `GET /dashboard/customers/NAME/preview`. */
export interface Preview {
  readonly before: Customer;
  readonly after: Customer;
  /** For a grant, the one that its response would have. */
  readonly warning: string | null;
}

function rejectionsOf(app: App, names: readonly string[]): LatestRejection[] {
  return names.flatMap((name) => {
    const found = app.metrics.rejections.get(name);
    return found === undefined ? [] : rejectionJson(app, name, found);
  });
}

/** Enough for the page even after it is merged with those of other nodes: the exact matches, the first ones by name, and the latest ones. */
function rejectionsFor(call: Call, prefixes: readonly string[]): LatestRejection[] {
  const { app, args } = call;
  const [isSearch, after] = [Boolean(args.get(SEARCH)), args.get(AFTER) ?? ''];
  const hasPrefix = prefixTest(prefixes);
  const matching = [...app.metrics.rejections].filter(
    ([name]) => hasPrefix(name) && assignablePolicy(app.service, name) !== null,
  );
  const listed = matching.filter(
    ([name, { plan }]) => (isSearch || plan?.name !== null) && compareNames(name, after) > 0,
  );
  const first = least(listed, DASHBOARD_PAGE + 1, ([a], [b]) => compareNames(a, b));
  const latest = least(matching, DASHBOARD_TOP, ([, a], [, b]) => b.time - a.time);
  const meant = namesFor(call);
  const exact = matching.filter(([name]) => meant.includes(name));
  return [...new Set([...exact, ...first, ...latest])].map(([name, one]) => rejectionJson(app, name, one));
}

/** A binary search, because there may be a thousand policies. None of `prefixes` may start with another. */
function prefixTest(prefixes: readonly string[]): (name: string) => boolean {
  const sorted = prefixes.toSorted();
  return (name) => {
    let [low, high] = [0, sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((sorted[middle] as string) <= name) low = middle + 1;
      else high = middle;
    }
    return low > 0 && name.startsWith(sorted[low - 1] as string);
  };
}

/** The first `count` of `items` in the order of `compare`. Sorting them all would take a long turn. */
function least<T>(items: readonly T[], count: number, compare: (a: T, b: T) => number): T[] {
  const leaders = new Leaders(count, compare);
  for (const item of items) leaders.add(item);
  return leaders.sorted();
}

/** The latest rejection of each name on this node and its peers. */
async function inCluster(call: Call, path: string, own: readonly LatestRejection[]) {
  const peers: ({ readonly rejections: readonly LatestRejection[] } | null)[] = Object.values(
    await queryPeers(call, path),
  );
  const all = [...own, ...peers.flatMap((peer) => peer?.rejections ?? [])].sort((a, b) => a.time - b.time);
  return {
    latest: new Map(all.map((one) => [one.name, one])),
    silentNodes: peers.filter((peer) => peer === null).length,
  };
}

function withoutPrefix(text: string, prefix: string): string {
  return text.slice(0, prefix.length).toLowerCase() === prefix.toLowerCase()
    ? text.slice(prefix.length)
    : text;
}

/** Names are in byte order, so a search can't ignore case, but it tries the usual spellings. */
function casesOf(text: string): string[] {
  const lower = text.toLowerCase();
  return [text, lower, lower.replace(/^./u, (first) => first.toUpperCase()), text.toUpperCase()];
}

/** The text as it was typed, and without the white space around it, which is usually an accident of pasting. */
function textsIn({ args }: Call): string[] {
  const text = args.get(SEARCH) ?? '';
  return [...new Set([text, text.trim() || text])];
}

/** The whole names that the text may mean: the text itself, and the customers with that ID. */
function namesFor(call: Call): string[] {
  const { service } = call.app;
  const isCustomer = (name: string) => assignablePolicy(service, name) !== null;
  const texts = textsIn(call).filter((text) => text !== '');
  const id = texts.at(-1);
  const policies = id === undefined || isCustomer(id) ? [] : (service.policies?.all ?? []);
  const names = [...texts, ...policies.map(({ prefix }) => prefix + id).filter(isCustomer)].filter(
    (name) =>
      call.client.may('read', name) && Buffer.byteLength(name) <= MAX_NAME_BYTES && !isShadowName(name),
  );
  return [...new Set(names)].slice(0, texts.length + DASHBOARD_TOP);
}

/** The text by itself and after each policy's prefix, as far as the token may read. They are disjoint, and in byte order. */
function searchedPrefixes(call: Call): string[] {
  const { app, client } = call;
  const policies = app.service.policies?.all ?? [];
  const spellings = policies.length > MAX_POLICIES_FOR_SPELLINGS ? (one: string) => [one] : casesOf;
  const texts = textsIn(call);
  const wanted = ['', ...policies.map(({ prefix }) => prefix)].flatMap((prefix) => {
    const rests = texts.flatMap((text) => [text, withoutPrefix(text, prefix)]).flatMap(spellings);
    return [...new Set(rests)].map((rest) => prefix + rest);
  });
  const readable = client.readablePrefixes();
  const allowed = outermost(wanted).flatMap((prefix) =>
    client.may('read', prefix) ? prefix : readable.filter((one) => one.startsWith(prefix)),
  );
  return allowed.filter((prefix) => Buffer.byteLength(prefix) <= MAX_NAME_BYTES);
}

async function search(call: Call, turns: RoundRobin): Promise<HttpResponse> {
  const { app, client, args, raw } = call;
  const [isSearch, after] = [Boolean(args.get(SEARCH)), args.get(AFTER) ?? ''];
  const prefixes = searchedPrefixes(call);
  const [stored, { latest }] = await Promise.all([
    storedNames({ app, turns, prefixes, after }, DASHBOARD_PAGE),
    inCluster(call, `/dashboard/rejections?${raw.query}`, rejectionsFor(call, prefixes)),
  ]);
  if ('type' in stored) return { ...unavailableResponse(stored, {}), form: 'json' };
  // A customer without a plan is not stored, so only its rejection tells that it exists.
  const unstored = [...(isSearch ? latest.keys() : [])].filter(
    (name) => compareNames(name, after) > 0 && compareNames(name, stored.next ?? name) <= 0,
  );
  const names = [...new Set([...stored.names, ...unstored])].sort(compareNames);
  // No longer text could single out an exact match, so it must not be buried under the names that sort before it.
  const meant = namesFor(call);
  const partial = names.slice(0, DASHBOARD_PAGE).filter((name) => !meant.includes(name));
  const recent = [...latest.values()].sort((a, b) => b.time - a.time).map(({ name }) => name);
  const rows = (wanted: readonly string[]) => rowsOf(app, wanted, latest);
  return onlyJson({
    customers: await rows(after === '' ? [...meant, ...partial] : partial),
    next: names.length > DASHBOARD_PAGE ? (names[DASHBOARD_PAGE - 1] as string) : stored.next,
    rejected: await rows(isSearch || after !== '' ? [] : recent.slice(0, DASHBOARD_TOP)),
    meant,
    assignable: meant.filter((name) => assignablePolicy(app.service, name) !== null),
    readable: client.readablePrefixes(),
  } satisfies SearchResults);
}

async function ranking(call: Call, turns: RoundRobin): Promise<HttpResponse> {
  const { app, args } = call;
  const range = { app, turns, prefixes: searchedPrefixes(call), after: args.get(AFTER) ?? '' };
  const slice = await rankedSlice(range, args.get(ORDER) ?? 'desc', call.app.service.clock);
  return 'type' in slice ? { ...unavailableResponse(slice, {}), form: 'json' } : onlyJson(slice);
}

/** Those of NAMES that the token may read. */
function namesIn({ args, client }: Call): string[] {
  return args.all(NAMES).filter((name) => name !== '' && client.may('read', name) && !isShadowName(name));
}

async function namedRows(call: Call): Promise<HttpResponse> {
  const { app, raw } = call;
  const names = namesIn(call);
  if (names.length === 0) return onlyJson({ customers: [] });
  const { latest } = await inCluster(call, `/dashboard/rejections?${raw.query}`, rejectionsOf(app, names));
  return onlyJson({ customers: await rowsOf(app, names, latest) });
}

async function rowsOf(
  app: App,
  names: readonly string[],
  rejections: ReadonlyMap<string, LatestRejection>,
): Promise<Customer[]> {
  const all = await Promise.all(names.map((name) => rowOf(app, name, rejections.get(name) ?? null)));
  return all.filter((row) => row !== null);
}

/** Null if the counter is only a record that waits to be purged. */
async function rowOf(app: App, name: string, rejection: LatestRejection | null): Promise<Customer | null> {
  const copy = await readCopy(app, name, 'latest');
  if (copy.type !== 'copy') return null;
  const customer = customerOf(app, name, copy, rejection);
  if (!customer.isKnown) return null;
  return { ...customer, periods: customer.periods.filter(({ open }) => open) };
}

function customerOf(app: App, name: string, copy: Copy, rejection: LatestRejection | null = null): Customer {
  const details = detailsOf(app, name, copy);
  const { exists, holds, plan, periods } = details;
  const isKnown =
    exists ||
    holds.count + periods.length > 0 ||
    Boolean(plan?.assignment || plan?.overrides.length || copy.own.state.account || rejection);
  return { ...details, isKnown, rejection, time: copy.own.time };
}

async function show(call: Call): Promise<HttpResponse> {
  const { app, client, name } = call;
  const policy = assignablePolicy(app.service, name);
  const path = `/dashboard/rejections/${encodeURIComponent(name)}`;
  const found = policy && (await inCluster(call, path, rejectionsOf(app, [name])));
  const copy = await readCopy(app, name);
  if (copy.type !== 'copy') return { ...failureResponse(app.service.self, copy), form: 'json' };
  return onlyJson({
    customer: customerOf(app, name, copy, found?.latest.get(name)),
    plans: [...(policy?.plans.keys() ?? [])],
    mayAssign: client.may('assign', name),
    related: policy === null ? [] : await relatedTo(call, policy),
    silentNodes: found?.silentNodes ?? 0,
  } satisfies CustomerReport);
}

async function relatedTo({ app, client, name }: Call, own: DefinedPolicy): Promise<string[]> {
  const policies = app.service.policies?.all.slice(0, MAX_POLICIES_FOR_SPELLINGS) ?? [];
  const names = [...new Set(policies.map(({ prefix }) => prefix + name.slice(own.prefix.length)))].filter(
    (one) => one !== name && Buffer.byteLength(one) <= MAX_NAME_BYTES && client.may('read', one),
  );
  const rows = await Promise.all(names.map((one) => rowOf(app, one, null)));
  return rows.flatMap((row) => (row?.plan ? row.name : []));
}

function requirePolicy({ app, name }: Call, isEnforced: boolean): DefinedPolicy {
  const policy = assignablePolicy(app.service, name);
  if (policy !== null && !(isEnforced && policy.mode === 'shadow')) return policy;
  throw new HttpProblem('no-policy', `no policy on this node limits ${quote(name)}`);
}

async function preview(call: Call): Promise<HttpResponse> {
  const { app, client, name, args } = call;
  authorize(client, 'read', name);
  const copy = await readCopy(app, name);
  if (copy.type !== 'copy') return { ...failureResponse(app.service.self, copy), form: 'json' };
  const own = { ...copy.own, state: stateAfter(call, copy.own) };
  const changed = { ...copy, own, charged: copy.charged === copy.own ? own : copy.charged };
  const isGrant = bodyInteger(args.get(CREDITS) ?? '0', 'credits') > 0n;
  return onlyJson({
    before: customerOf(app, name, copy),
    after: customerOf(app, name, changed),
    warning: isGrant
      ? grantWarning(app.service, name, own.state.assignment)
      : own.state.assignment === copy.own.state.assignment
        ? null
        : waitingCreditsWarning(requirePolicy(call, false), own.state.assignment, own.state, own.time),
  } satisfies Preview);
}

/** Applies the change to this node's copy of the counter, with the code that would commit it. */
function stateAfter(call: Call, { state, time }: Read): CounterState {
  const { args } = call;
  const amount = args.get(CREDITS);
  const policy = requirePolicy(call, amount !== null || args.has(RESET));
  if (amount !== null) {
    const left = creditsLeft(state.account, time) + bodyInteger(amount, 'credits');
    const grants = [{ tag: 0, expires: NO_EXPIRY, amount: left, used: 0n, revoked: 0n, taken: null }];
    return { ...state, account: { ...EMPTY_ACCOUNT, grants } };
  }
  if (args.has(RESET)) return { ...state, ...applyOperation(valueIn(state), SET_TO_ZERO, time).value };
  const decide = changeIn(call, policy).decide as Decide;
  const verdict = decide({ assignment: state.assignment, value: valueAt(state, time), now: time });
  if (verdict.type === 'changed')
    return {
      ...state,
      ...withMoves(valueAt(state, time), verdict.moves ?? [], time),
      assignment: verdict.assignment,
    };
  throw invalid(
    verdict.type === 'invalid' ? verdict.reason : "this needs a plan that is in this node's policy file",
  );
}

function changeIn({ args }: Call, policy: DefinedPolicy): Assign {
  const [subscription, override, ended] = [args.get(SUBSCRIPTION), args.get(OVERRIDE), args.get(END)];
  const json = (text: string) => parseObject('the change', text, writeFormat('{"plan": "pro"}'));
  if (subscription !== null) return subscribing(policy, json(subscription));
  if (override !== null) return overriding(policy, 'dashboard-preview', json(override));
  if (ended !== null) return overriding(policy, ended, null);
  throw invalid('one of subscription, override, end, credits and reset is required');
}
