/** Explains a counter's plan in words. It doesn't use the DOM, so `quorate plan show` gives the same answers. */
import { digits, duration } from './format.ts';

/** A response of `GET /counter/NAME/plan`. */
interface Plan {
  readonly policy: string;
  readonly mode: keyof typeof CONSEQUENCES;
  readonly plan: string | null;
  readonly assignment: object | null;
  readonly bounds: object | null;
  /** The billing unit. Version 1.1 omits it. */
  readonly bill?: string | null | undefined;
}

/** One of the plan's limits. `max` and `remaining` are integers, or `unlimited`. */
export interface LimitUsage {
  readonly policy: string;
  readonly max: string | null;
  readonly used: string;
  readonly held: string;
  readonly remaining: string | null;
  readonly resetsInMs: number | null;
}

export interface Verdict {
  readonly isExhausted: boolean;
  readonly text: string;
}

const CONSEQUENCES = {
  enforce: 'Blocked',
  soft: 'Over the limit (soft mode: writes are counted, but gateways reject)',
  shadow: 'Would be blocked (shadow mode)',
};

export const UNKNOWN_PLAN: Verdict = {
  isExhausted: true,
  text: "Failing: the assigned plan is not in this node's policy file, or no longer combines with the overrides.",
};

interface Assignment {
  readonly plan?: string | undefined;
  readonly until?: string | undefined;
  readonly then?: { readonly plan?: string | undefined } | undefined;
}

interface PlanBounds {
  readonly overage?: string | undefined;
  readonly blocked?: boolean | undefined;
}

/** Labels and their values. `now` is a Unix time in milliseconds. */
export function factsOf({ policy, mode, plan, assignment, bounds }: Plan, now: number): [string, string][] {
  const { plan: first, until, then }: Assignment = assignment ?? {};
  const hasEnded = until !== undefined && Date.parse(until) <= now;
  const assigned = hasEnded && then ? then.plan : first;
  const note = then ? ' (ended, so "then" applies)' : ' (ended, so the plan sets the sizes)';
  return [
    ['Policy', `${policy} (${mode})`],
    ['Plan', plan === null ? 'none' : `${plan}${assigned === undefined ? ' (the default)' : ''}`],
    ['Assignment', `${listFields(assignment)}${hasEnded ? note : ''}`],
    ['In effect', listFields(bounds)],
  ];
}

function listFields(fields: object | null, empty = 'none'): string {
  const parts = Object.entries(fields ?? {}).map(([name, value]) =>
    name === 'then'
      ? `then (${listFields(value, 'no assignment')})`
      : `${name} ${[value].flat().join(' and ')}`,
  );
  return parts.join(', ') || empty;
}

/** Whether the customer is blocked, by which limits, and until when. `now` is a Unix time in milliseconds. */
export function verdictOf(
  { mode, plan, assignment, bounds, bill }: Plan,
  limits: readonly LimitUsage[],
  periods: readonly Period[],
  now = Date.now(),
): Verdict {
  if (plan === null) {
    const consequence = CONSEQUENCES[mode === 'soft' ? 'enforce' : mode];
    return { isExhausted: true, text: `${consequence}: no plan is assigned, and the policy has no default.` };
  }
  const { blocked, overage }: PlanBounds = bounds ?? {};
  const end = Date.parse((assignment as Assignment | null)?.until ?? '');
  const until = end > now ? end : Infinity;
  const change = until === Infinity ? '' : ` The assignment changes at ${instant(until, 'UTC')} UTC.`;
  if (blocked) {
    const consequence =
      mode === 'soft'
        ? 'Blocked (soft mode: costs are counted, but holds and gateways reject)'
        : CONSEQUENCES[mode];
    return { isExhausted: true, text: `${consequence}: the plan or the assignment has "blocked".${change}` };
  }
  const finite = limits.flatMap(({ remaining }) =>
    remaining === null || remaining === 'unlimited' ? [] : BigInt(remaining),
  );
  const [least] = finite.sort((a, b) => Number(a - b));
  if (least === undefined) return { isExhausted: false, text: 'Not blocked: the plan is unlimited.' };
  const allowance = limits.find(({ policy }) => policy === bill);
  if (least > 0n) {
    const room = least < UNLIMITED_ROOM ? `room for ${digits(`${least}`)} more now` : 'unlimited overage';
    return {
      isExhausted: false,
      text: `Not blocked: the plan has ${room}.${beyondAllowance(allowance, overage)}`,
    };
  }
  const reasons = limits
    .filter(({ remaining }) => remaining === '0')
    .map((limit) => whyExhausted(limit, periods, until));
  const extras =
    overage === undefined ? 'the plan has no overage' : `the overage of ${digits(overage)} is used up too`;
  const rest = allowance?.remaining === '0' ? ` No credits are available, and ${extras}.` : '';
  return { isExhausted: true, text: `${CONSEQUENCES[mode]}: ${reasons.join('; ')}.${rest}${change}` };
}

/** The `remaining` of an allowance with unlimited overage. */
const UNLIMITED_ROOM = 999_999_999_999_999n;

/** Explains why more remains than the allowance has left, if so. */
function beyondAllowance(allowance: LimitUsage | undefined, overage: string | undefined): string {
  if (!allowance?.max || !allowance.remaining || allowance.max === 'unlimited') return '';
  const rest = BigInt(allowance.max) - BigInt(allowance.used) - BigInt(allowance.held);
  const own = rest > 0n ? rest : 0n;
  const extra = BigInt(allowance.remaining) - own;
  if (extra <= 0n) return '';
  const start = ` The limit of ${digits(allowance.max)}/${allowance.policy} has ${digits(`${own}`)} left`;
  if (overage === 'unlimited') return `${start}. After that, credits pay, and then overage.`;
  return `${start}, and ${overage === undefined ? 'credits' : 'credits and overage'} add ${digits(`${extra}`)}.`;
}

function whyExhausted(
  { policy, max, used, held, resetsInMs }: LimitUsage,
  periods: readonly Period[],
  until: number,
): string {
  const size = digits(`${max}`);
  const limit =
    policy === 'total'
      ? `the maximum of ${size}`
      : policy === 'rate'
        ? `the burst of ${size}`
        : `the limit of ${size}/${policy}`;
  if (max === '0') return `${limit} admits nothing`;
  if (policy === 'rate')
    return `${limit} is used up, and refills gradually within ${duration(resetsInMs ?? 0)}`;
  if (BigInt(used) < BigInt(`${max}`)) return `${limit} is used up while holds reserve ${digits(held)}`;
  if (resetsInMs === null) return `${limit} is used up`;
  // A period's own end is exact, whatever this machine's clock says. After a change of zone or anchor, several can be open.
  const [period, other] = periods.filter((one) => one.open && one.unit === policy && `${one.used}` === used);
  const end = period && !other ? new Date(period.end).getTime() : Date.now() + resetsInMs;
  // The node's `resetsInMs` stops at `until`, where the limit doesn't reset.
  if (period && !other ? until < end : until !== Infinity) return `${limit} is used up`;
  return `${limit} is used up until ${instant(end, 'UTC')} UTC (in ${duration(resetsInMs)})`;
}

interface Period {
  readonly plan: string | null;
  readonly unit: string;
  readonly zone: string;
  readonly start: Date | string;
  readonly end: Date | string;
  readonly used: bigint | string;
  readonly credited: bigint | string;
  readonly over: bigint | string;
  readonly held: bigint | string;
  readonly open: boolean;
  readonly final: boolean;
}

export const LIMIT_HEADINGS = ['Limit', 'Used', 'Held', 'Maximum', 'Remaining', 'Resets in'];
export const PERIOD_HEADINGS = [
  'Past period',
  'Start',
  'End',
  'Zone',
  'Plan',
  'Used',
  'Credited',
  'Over',
  'Held',
  'Final',
];

export function pastPeriodRows(periods: readonly Period[]): string[][] {
  return periodRows(periods.filter(({ open }) => !open));
}

/** The cells of the periods, latest first. Times are in each period's own zone. */
export function periodRows(periods: readonly Period[]): string[][] {
  return [...periods]
    .reverse()
    .map(({ unit, zone, start, end, plan, used, credited, over, held, final }) => [
      unit,
      ...[start, end].map((time) => instant(new Date(time).getTime(), zone).slice(0, -':00'.length)),
      zone,
      plan ?? '–',
      ...[used, credited, over, held].map((amount) => digits(`${amount}`)),
      final ? 'yes' : 'not yet',
    ]);
}

/** Like "2027-02-01 00:00:00", which is how Swedish writes it. */
function instant(time: number, timeZone: string): string {
  return new Date(Math.round(time / 1_000) * 1_000).toLocaleString('sv', { timeZone });
}
