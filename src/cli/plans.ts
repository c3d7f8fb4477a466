/** `quorate plan set`, `show` and `clear`. */

import {
  type Assignment,
  type Period,
  type Plan,
  QuorateError,
  type Quota,
  type Usage,
} from '../../client/src/quorate.ts';
import { PLAN_UNKNOWN } from '../../client/src/reply.ts';
import { digits, duration } from '../../dashboard/format.ts';
import {
  factsOf,
  LIMIT_HEADINGS,
  type LimitUsage,
  type PastRejection,
  PERIOD_HEADINGS,
  pastPeriodRows,
  periodRows,
  UNKNOWN_PLAN,
  verdictOf,
} from '../../dashboard/plan.ts';
import type { CustomerReport } from '../http/routes/customers.ts';
import { PHASE_MEMBERS, SCHEDULE_MEMBERS } from '../policy/parsed-assignment.ts';
import { HINTS, type Print, type RequestOptions, type WriteOptions, withClient } from './counters.ts';
import { table } from './output.ts';
import { requestOk } from './request.ts';
import type { Targets } from './targets.ts';

const REJECTION_TIMEOUT_MS = 2_000;

interface SetOptions extends WriteOptions, Omit<Assignment, 'then'> {
  readonly then?: string;
  readonly unset?: readonly string[];
  readonly replace?: true;
}

export function set(name: string, given: string | undefined, options: SetOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { plan = given, unset = [], key, retention, replace } = options;
    if (given !== undefined && given !== plan) throw new Error('name the plan only once');
    const all: Record<string, unknown> = { ...options, plan, then: parseThen(options.then) };
    const members = [...PHASE_MEMBERS, ...SCHEDULE_MEMBERS];
    const fields = Object.fromEntries(
      members.filter((one) => all[one] !== undefined).map((one) => [one, all[one]]),
    );
    for (const field of unset) {
      if (!members.includes(field)) throw new Error(`--unset takes one of ${members.join(', ')}`);
      if (all[field] !== undefined) throw new Error(`${field} cannot be both set and unset`);
      fields[field] = null;
    }
    if (Object.keys(fields).length === 0)
      throw new Error('name a plan or an override; to remove the assignment, use `quorate plan clear`');
    const result = await quorate.setPlan(name, fields, { key, retention, replace });
    print(table(factsOf(result, Date.now())), result);
  });
}

function parseThen(text: string | undefined): unknown {
  if (!text?.trimStart().startsWith('{')) return text === undefined ? undefined : { plan: text };
  try {
    return JSON.parse(text);
  } catch {
    throw new Error('--then must be the name of a plan, or JSON such as {"limit": "500/month"}');
  }
}

export function clear(name: string, options: WriteOptions & Pick<Assignment, 'revision'>): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { key, retention, revision } = options;
    const result = await quorate.clearPlan(name, { key, retention, revision });
    print(table(factsOf(result, Date.now())), result);
  });
}

/** Answers "why was this customer blocked?" */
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
    const rows = limits.map(({ policy, used, held, max, remaining, resetsInMs }) => [
      policy,
      ...[used, held, max, remaining].map((amount) => digits(`${amount}`)),
      resetsInMs === null ? '–' : duration(resetsInMs),
    ]);
    const tables = [
      factsOf(plan, Date.now()),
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
  return [text, ...tables.filter(({ length }) => length > 1).map(table)].join('\n\n');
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
