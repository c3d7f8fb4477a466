/** `quorate plan set`, `show` and `clear`, and `quorate override set` and `end`. */

import table from 'text-table';
import {
  type Period,
  type Plan,
  QuorateError,
  type Quota,
  type Subscription,
  type Usage,
} from '../../../clients/js/src/quorate.ts';
import { isDuplicate, PLAN_UNKNOWN } from '../../../clients/js/src/reply.ts';
import { OVERRIDE_HEADINGS, overrideRow } from '../../../dashboard/account.ts';
import {
  factsOf,
  LIMIT_HEADINGS,
  type LimitUsage,
  limitRow,
  type PastRejection,
  PERIOD_HEADINGS,
  pastPeriodRows,
  periodRows,
  UNKNOWN_PLAN,
  verdictOf,
} from '../../../dashboard/plan.ts';
import { SUBSCRIPTION_MEMBERS } from '../../counter/policy/requests.ts';
import type { CustomerReport } from '../../protocols/http/routes/customers.ts';
import { HINTS, type Print, type RequestOptions, type WriteOptions, withClient } from './counters.ts';
import { requestOk } from './request.ts';
import type { Targets } from './targets.ts';

const REJECTION_TIMEOUT_MS = 2_000;

interface SetOptions extends WriteOptions {
  readonly then?: string;
  readonly anchor?: readonly string[];
  readonly zone?: string;
}

export function set(name: string, plan: string, options: SetOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { key, retention, note, then, anchor, zone } = options;
    const all: Record<string, unknown> = {
      ...options,
      plan,
      then: parseThen(then),
      anchor: `${anchor}` === 'default' ? null : anchor,
      zone: zone === 'default' ? null : zone,
    };
    const given = SUBSCRIPTION_MEMBERS.filter((one) => all[one] !== undefined).map((one) => [one, all[one]]);
    printPlan(await quorate.setPlan(name, Object.fromEntries(given), { key, retention, note }), print);
  });
}

function parseThen(text: string | undefined): unknown {
  if (!text?.trimStart().startsWith('{')) return text === undefined ? undefined : { plan: text };
  try {
    return JSON.parse(text);
  } catch {
    throw new Error('--then must be the name of a plan, or JSON such as {"plan": "pro", "blocked": true}');
  }
}

export function clear(name: string, options: WriteOptions & Pick<Subscription, 'revision'>): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { key, retention, note, revision } = options;
    printPlan(await quorate.clearPlan(name, { key, retention, note, revision }), print);
  });
}

interface OverrideOptions extends WriteOptions {
  /** Each is like `rate=500/1s`. */
  readonly raise?: readonly string[];
  readonly cap?: readonly string[];
  readonly blocked?: true;
  readonly until?: string;
}

export function setOverride(name: string, id: string, options: OverrideOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { raise, cap, blocked, until, key, retention, note } = options;
    const override = { raise: raise && sizesOf(raise), cap: cap && sizesOf(cap), blocked, until };
    printPlan(await quorate.setOverride(name, id, override, { key, retention, note }), print);
  });
}

function sizesOf(texts: readonly string[]): object {
  const bySize = Map.groupBy(texts, (text) => text.split('=')[0] as string);
  const members = [...bySize].map(([size, all]) => {
    const values = all.map((text) => text.slice(size.length + 1));
    if (values.includes(''))
      throw new Error('--raise and --cap take a size and its value, such as rate=500/1s');
    return [size, values.length === 1 ? values[0] : values];
  });
  return Object.fromEntries(members);
}

export function endOverride(name: string, id: string, options: WriteOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { key, retention, note } = options;
    printPlan(await quorate.endOverride(name, id, { key, retention, note }), print);
  });
}

function tablesOf(plan: Plan): string[][][] {
  return [factsOf(plan, Date.now()), [OVERRIDE_HEADINGS, ...plan.overrides.map(overrideRow)]];
}

function printPlan(plan: Plan, print: Print): void {
  print(withTables('', tablesOf(plan)).trimStart(), plan);
  if (plan.warning !== undefined) console.error(`Warning: ${plan.warning}`);
  // The earlier change may have been undone since, for example by an import.
  if (isDuplicate(plan))
    console.error(
      'Warning: this key was used before, so nothing was changed. To repeat the change, use a new key.',
    );
}

/** Answers "why are this customer's calls rejected?" */
export function show(name: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const [plan, usage, rejection] = await Promise.all([
      quorate.getPlan(name).catch(keepUnknownPlan),
      quorate.usage(name),
      latestRejection(name, options.node),
    ]);
    if (plan instanceof QuorateError) return showUnknownPlan(plan, usage, print);
    const { periods } = usage;
    const quota = plan.plan === null ? null : await quorate.quota(name);
    const limits = quota === null ? [] : [...limitsOf(plan, quota), ...unlimitedOf(plan, periods)];
    const { text } = verdictOf(plan, limits, periods, Date.now(), rejection);
    const exhausted = verdictOf(plan, limits, periods).cause !== null;
    const rows = limits.map((limit) => limitRow(limit, plan, periods));
    const tables = [
      ...tablesOf(plan),
      [LIMIT_HEADINGS, ...rows],
      [PERIOD_HEADINGS, ...pastPeriodRows(periods)],
    ];
    print(withTables(text, tables), {
      ...plan,
      exhausted,
      explanation: text,
      limits,
      periods,
    });
  });
}

/** Null if there is none, or no node responds in time. */
async function latestRejection(name: string, nodes: Targets): Promise<PastRejection | null> {
  const done = new AbortController();
  const signal = AbortSignal.any([done.signal, AbortSignal.timeout(REJECTION_TIMEOUT_MS)]);
  const path = `/dashboard/customers/${encodeURIComponent(name)}`;
  try {
    const { body } = await Promise.any(nodes.map((node) => requestOk(node, path, { signal })));
    return (JSON.parse(body) as CustomerReport).customer.rejection;
  } catch {
    return null;
  } finally {
    done.abort();
  }
}

function keepUnknownPlan(error: unknown): QuorateError {
  if (error instanceof QuorateError && error.code === PLAN_UNKNOWN) return error;
  throw error;
}

/** The node can't resolve the limits, but the usage is stored with the counter. */
function showUnknownPlan({ message }: QuorateError, usage: Usage, print: Print): void {
  const { text } = UNKNOWN_PLAN;
  const tables = [
    [PERIOD_HEADINGS.with(0, 'Open period'), ...periodRows(usage.periods.filter(({ open }) => open))],
    [PERIOD_HEADINGS, ...pastPeriodRows(usage.periods)],
  ];
  const json = { ...usage, planUnknown: true, exhausted: true, explanation: text, limits: [] };
  print(withTables(`${text}\nCause: ${message.trim()}\n${HINTS[PLAN_UNKNOWN]}`, tables), json);
}

/** Omits the tables that have only headings. */
function withTables(text: string, tables: readonly string[][][]): string {
  return [text, ...tables.filter(({ length }) => length > 1).map((rows) => table(rows))].join('\n\n');
}

/** A quota leaves out unlimited limits, so their usage comes from the open periods. */
function unlimitedOf({ bounds }: Plan, periods: readonly Period[]): LimitUsage[] {
  const rows = periods.filter(({ open, unit }) => open && bounds.limit?.includes(`unlimited/${unit}`));
  return [...Map.groupBy(rows, ({ unit, end }) => `${unit} ${end.getTime()}`).values()].map((lines) => {
    const { unit, held, end } = lines.at(-1) as Period;
    return {
      policy: unit,
      max: 'unlimited',
      used: `${lines.reduce((sum, { used }) => sum + used, 0n)}`,
      held: `${held}`,
      remaining: 'unlimited',
      resetsInMs: Math.max(0, end.getTime() - Date.now()),
    };
  });
}

/** A quota has no item for `max`, which bounds the value itself. */
function limitsOf({ bounds }: Plan, { value, held, limits }: Quota): LimitUsage[] {
  const all = [...limits];
  if (bounds.max !== undefined) {
    const max = BigInt(bounds.max);
    const room = max - value - (held > 0n ? held : 0n);
    all.unshift({
      policy: 'total',
      max,
      used: value,
      held,
      remaining: room > 0n ? room : 0n,
      resetsInMs: null,
    });
  }
  return all.map((one) => ({
    ...one,
    max: `${one.max}`,
    used: `${one.used}`,
    held: `${one.held}`,
    remaining: `${one.remaining}`,
  }));
}
