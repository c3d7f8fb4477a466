/** `quorate plan set`, `show` and `clear`. */
import type { Assignment, Period, Plan, Quota } from '../../client/src/quorate.ts';
import { digits, duration } from '../../dashboard/format.ts';
import {
  factsOf,
  LIMIT_HEADINGS,
  type LimitUsage,
  PERIOD_HEADINGS,
  pastPeriodRows,
  verdictOf,
} from '../../dashboard/plan.ts';
import { type RequestOptions, type WriteOptions, withClient } from './counters.ts';
import { table } from './output.ts';

export function set(
  name: string,
  given: string | undefined,
  options: WriteOptions & Assignment,
): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { plan = given, zone, anchor, limit, max, rate, burst, warn, until, key, retention } = options;
    if (given !== undefined && given !== plan) throw new Error('name the plan only once');
    const assignment = { plan, zone, anchor, limit, max, rate, burst, warn, until };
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
    const [plan, { periods }] = await Promise.all([quorate.getPlan(name), quorate.usage(name)]);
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
    const sections = [text, ...tables.filter(({ length }) => length > 1).map(table)];
    print(sections.join('\n\n'), { ...plan, exhausted: isExhausted, explanation: text, limits, periods });
  });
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
