/** `quorate plan set`, `show` and `clear`. */
import { PLAN_UNKNOWN } from '../../client/src/nodes.ts';
import {
  type Assignment,
  type Period,
  type Plan,
  QuorateError,
  type Quota,
  type Usage,
} from '../../client/src/quorate.ts';
import { digits, duration } from '../../dashboard/format.ts';
import {
  factsOf,
  LIMIT_HEADINGS,
  type LimitUsage,
  PERIOD_HEADINGS,
  pastPeriodRows,
  periodRows,
  UNKNOWN_PLAN,
  verdictOf,
} from '../../dashboard/plan.ts';
import { OVERRIDES } from '../policy/fields.ts';
import { HINTS, type Print, type RequestOptions, type WriteOptions, withClient } from './counters.ts';
import { table } from './output.ts';

export function set(
  name: string,
  given: string | undefined,
  options: WriteOptions & Assignment,
): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { plan = given, until, key, retention } = options;
    if (given !== undefined && given !== plan) throw new Error('name the plan only once');
    const overrides = OVERRIDES.map(({ name }) => [name, options[name as keyof Assignment]]);
    const assignment: Assignment = { plan, ...Object.fromEntries(overrides), until };
    if (Object.values(assignment).every((field) => field === undefined))
      throw new Error('name a plan or an override; to remove the assignment, use `quorate plan clear`');
    const result = await quorate.setPlan(name, assignment, { key, retention });
    print(table(factsOf(result, Date.now())), result);
  });
}

export function clear(name: string, options: WriteOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.clearPlan(name, { key: options.key, retention: options.retention });
    print(table(factsOf(result, Date.now())), result);
  });
}

/** Answers "why was this customer blocked?" */
export function show(name: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const [plan, usage] = await Promise.all([
      quorate.getPlan(name).catch(keepUnknownPlan),
      quorate.usage(name),
    ]);
    if (plan instanceof QuorateError) return showUnknownPlan(plan, usage, print);
    const { periods } = usage;
    const quota = plan.plan === null ? null : await quorate.quota(name);
    const limits = quota === null ? [] : [...limitsOf(plan, quota), ...unlimitedOf(plan, periods)];
    const { isExhausted, text } = verdictOf(plan, limits, periods);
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
    print(withTables(text, tables), { ...plan, exhausted: isExhausted, explanation: text, limits, periods });
  });
}

function keepUnknownPlan(error: unknown): QuorateError {
  if (error instanceof QuorateError && error.code === PLAN_UNKNOWN) return error;
  throw error;
}

/** The node can't resolve the limits, but the usage is stored with the counter. */
function showUnknownPlan({ message }: QuorateError, usage: Usage, print: Print): void {
  const { isExhausted, text } = UNKNOWN_PLAN;
  const tables = [
    [PERIOD_HEADINGS.with(0, 'Open period'), ...periodRows(usage.periods.filter(({ open }) => open))],
    [PERIOD_HEADINGS, ...pastPeriodRows(usage.periods)],
  ];
  const json = { ...usage, planUnknown: true, exhausted: isExhausted, explanation: text, limits: [] };
  print(withTables(`${text}\nCause: ${message.trim()}\n${HINTS[PLAN_UNKNOWN]}`, tables), json);
}

/** Omits the tables that have only headings. */
function withTables(text: string, tables: readonly string[][][]): string {
  return [text, ...tables.filter(({ length }) => length > 1).map(table)].join('\n\n');
}

/** A quota leaves out unlimited limits, so their usage comes from the open periods. */
function unlimitedOf({ bounds }: Plan, periods: readonly Period[]): LimitUsage[] {
  return periods
    .filter(({ open, unit }) => open && bounds.limit?.includes(`unlimited/${unit}`))
    .map(({ unit, used, held, end }) => ({
      policy: unit,
      max: 'unlimited',
      used: `${used}`,
      held: `${held}`,
      remaining: 'unlimited',
      resetsInMs: Math.max(0, end.getTime() - Date.now()),
    }));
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
