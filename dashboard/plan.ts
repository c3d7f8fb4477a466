/** Explains a counter's plan in words. It doesn't use the DOM, so `quorate plan show` gives the same answers. */
import { digits, duration } from './format.ts';

/** A response of `GET /counter/NAME/plan`. */
interface Plan {
  readonly policy: string;
  readonly mode: keyof typeof CONSEQUENCES;
  readonly plan: string | null;
  readonly assignment: object | null;
  readonly overrides: readonly Override[];
  readonly bounds: object | null;
  /** The billing unit. */
  readonly bill: string | null | undefined;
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

/** What an amount was rejected by. `time` is a Unix time in milliseconds, and `bounds` are those of the plan at that time. */
export interface PastRejection {
  readonly time: number;
  readonly amount: string;
  readonly limits: readonly string[];
  readonly bounds: object | null;
}

export type Cause =
  | 'Unknown plan'
  | 'No plan'
  | 'Blocked'
  | 'Allowance spent'
  | 'Credits spent'
  | 'Limit reached'
  | 'Reserved by holds'
  | 'Call too large'
  | 'Rate limited';

export interface Verdict {
  /** Null if nothing is in the customer's way. */
  readonly cause: Cause | null;
  /** The limit behind the cause, if any. */
  readonly limit?: string | undefined;
  readonly text: string;
}

const CONSEQUENCES = {
  enforce: 'Calls are rejected',
  soft: 'Over the limit (soft mode: writes are counted, but gateways reject)',
  shadow: 'Calls would be rejected (shadow mode)',
};

/** Only a customer whom someone has blocked is called that, because the remedy differs from that for a limit. */
const CONSEQUENCES_OF_BLOCK = {
  enforce: 'Blocked',
  soft: 'Blocked (soft mode: costs are counted, but holds and gateways reject)',
  shadow: 'Would be blocked (shadow mode)',
};

export const UNKNOWN_PLAN: Verdict = {
  cause: 'Unknown plan',
  text: "Failing: the assigned plan is not in this node's policy file, or no longer combines with the subscription.",
};

export interface Subscription extends PlanBounds {
  readonly plan?: string | undefined;
  readonly zone?: string | undefined;
  readonly anchor?: unknown;
  readonly until?: string | undefined;
  readonly then?: Subscription | undefined;
  readonly revision?: number | undefined;
}

export interface Override {
  readonly id: string;
  readonly raise?: object | undefined;
  readonly cap?: object | undefined;
  readonly blocked?: true | undefined;
  readonly until?: Date | string | undefined;
  readonly ignored?: readonly string[];
}

export interface PlanBounds {
  readonly limit?: string | readonly string[] | undefined;
  readonly max?: string | undefined;
  readonly rate?: string | undefined;
  readonly burst?: string | undefined;
  readonly overage?: string | undefined;
  readonly blocked?: boolean | undefined;
}

/** Labels and their values. `now` is a Unix time in milliseconds. */
export function factsOf({ policy, mode, plan, assignment, bounds }: Plan, now: number): [string, string][] {
  const { plan: first, until, then }: Subscription = assignment ?? {};
  const hasEnded = until !== undefined && Date.parse(until) <= now;
  const assigned = hasEnded && then ? then.plan : first;
  return [
    ['Policy', `${policy} (${mode})`],
    ['Plan', plan === null ? 'none' : `${plan}${assigned === undefined ? ' (the default)' : ''}`],
    ['Subscription', `${listFields(assignment)}${hasEnded ? ' (ended, so "then" applies)' : ''}`],
    ['In effect', listFields(bounds)],
  ];
}

export function listFields(fields: object | null, empty = 'none'): string {
  const parts = Object.entries(fields ?? {}).map(([name, value]) =>
    name === 'then'
      ? `then (${listFields(value, 'the default plan')})`
      : `${name} ${[value].flat().join(' and ')}`,
  );
  return parts.join(', ') || empty;
}

/** For how long a rejection explains the present: one by a rate limit, which refills, and one of an amount that still doesn't fit. */
const RELEVANT_MS = { rate: 600_000, amount: 86_400_000 };

/**
 * Whether the customer's calls are rejected, by which limits, and until when. `now` is a Unix time in milliseconds. Only the latest
 * `rejection` can tell that calls fail although something is left.
 */
export function verdictOf(
  plan: Plan,
  limits: readonly LimitUsage[],
  periods: readonly Period[],
  now = Date.now(),
  rejection: PastRejection | null = null,
): Verdict {
  const { mode, assignment, overrides, bounds, bill } = plan;
  if (plan.plan === null) {
    const consequence = CONSEQUENCES[mode === 'soft' ? 'enforce' : mode];
    return { cause: 'No plan', text: `${consequence}: no plan is assigned, and the policy has no default.` };
  }
  const { blocked, overage, rate }: PlanBounds = bounds ?? {};
  const end = Date.parse((assignment as Subscription | null)?.until ?? '');
  const change = end > now ? ` The subscription changes at ${instant(end, 'UTC')} UTC.` : '';
  if (blocked) {
    const blocks = overrides
      .filter((one) => one.blocked)
      .map(
        ({ id, until }) =>
          `the override ${id} blocks${until ? ` until ${instant(new Date(until).getTime(), 'UTC')} UTC` : ''}`,
      );
    return {
      cause: 'Blocked',
      text: `${CONSEQUENCES_OF_BLOCK[mode]}: ${blocks.join('; ') || 'the plan or the subscription has "blocked"'}.${change}`,
    };
  }
  const finite = limits.filter((limit) => roomIn(limit) !== null).sort(byRoom);
  const [tightest] = finite;
  if (tightest === undefined) return { cause: null, text: 'Calls are accepted: the plan is unlimited.' };
  const allowance = limits.find(({ policy }) => policy === bill);
  const full = limits.filter(({ remaining }) => remaining === '0');
  const lasting = full.includes(allowance as LimitUsage) ? allowance : full.find((one) => !isRate(one));
  const explained = lasting === undefined && rejection && explainedBy(rejection, plan, finite, now);
  if (explained) return explained;
  if (full.length === 0) {
    // A token bucket refills within seconds, so it says little about how much is left.
    const least = roomIn(finite.find(({ policy }) => policy !== 'rate') ?? tightest) as bigint;
    const room =
      least >= UNLIMITED_ROOM && overage === 'unlimited'
        ? 'unlimited overage'
        : `room for ${digits(`${least}`)} more now`;
    const pace = rate === undefined ? '' : `, at a rate of ${rate}`;
    return {
      cause: null,
      text: `Calls are accepted: the plan has ${room}${pace}.${beyondAllowance(allowance, overage, periods)}`,
    };
  }
  const reasons = full.map((limit) =>
    limit === allowance && limit.max === '0' ? 'the plan includes no usage' : whyExhausted(limit, periods),
  );
  const extras =
    overage === undefined ? 'the plan has no overage' : `the overage of ${digits(overage)} is used up too`;
  const rest =
    allowance?.remaining === '0'
      ? `${whoPaid(allowance, periods)} No credits are available, and ${extras}.`
      : '';
  return {
    cause: causeOf(lasting, allowance, periods),
    limit: (lasting ?? tightest).policy,
    text: `${CONSEQUENCES[mode]}: ${reasons.join('; ')}.${rest}${change}`,
  };
}

function roomIn({ remaining }: LimitUsage): bigint | null {
  return remaining === null || remaining === 'unlimited' ? null : BigInt(remaining);
}

const byRoom = (a: LimitUsage, b: LimitUsage) => Number((roomIn(a) ?? 0n) - (roomIn(b) ?? 0n));

/** A token bucket, or a window of seconds or minutes. */
function isRate({ policy }: LimitUsage): boolean {
  return /^(rate|\d+(ms|s|m))$/.test(policy);
}

function causeOf(
  limit: LimitUsage | undefined,
  allowance: LimitUsage | undefined,
  periods: readonly Period[],
): Cause {
  if (limit === undefined) return 'Rate limited';
  if (BigInt(limit.held) > 0n && ownRoom(limit, periods) > 0n) return 'Reserved by holds';
  if (limit !== allowance) return 'Limit reached';
  const hadCredits = limit.max === '0' || periods.some(({ open, credited }) => open && BigInt(credited) > 0n);
  return hadCredits ? 'Credits spent' : 'Allowance spent';
}

/** Null unless the rejected call would be rejected again, or calls are still arriving too fast. */
function explainedBy(
  { time, amount, limits, bounds }: PastRejection,
  { mode, bounds: current, bill }: Plan,
  finite: readonly LimitUsage[],
  now: number,
): Verdict | null {
  const age = Math.max(1, now - time);
  const mostIn = (limit: LimitUsage) => (isRate(limit) ? BigInt(`${limit.max}`) : (roomIn(limit) as bigint));
  const tooSmall = finite.find((limit) => mostIn(limit) < BigInt(amount));
  if (tooSmall !== undefined && age < RELEVANT_MS.amount) {
    const left = digits(`${mostIn(tooSmall)}`);
    // Credits and overage count toward what is left of the allowance.
    const room = isRate(tooSmall)
      ? `${nameOf(tooSmall)} never admits that much`
      : tooSmall.policy === bill
        ? `the customer has only ${left} left`
        : `${nameOf(tooSmall)} has only ${left} left`;
    const consequence = CONSEQUENCES[mode].replace(/^Calls/, 'Large calls');
    const rest =
      mode === 'enforce'
        ? " Smaller calls are accepted. Until one is, a gateway's checks of 0 may fail."
        : '';
    const text = `${consequence}: one needed ${digits(amount)}, but ${room}.${rest}`;
    return { cause: 'Call too large', limit: tooSmall.policy, text };
  }
  const rate = finite.find((limit) => isRate(limit) && limits.includes(limit.policy));
  if (rate === undefined || age >= RELEVANT_MS.rate) return null;
  const size = sizeOf(rate.policy, current);
  if (size !== sizeOf(rate.policy, bounds)) return null;
  const text = `Rate limited: calls arrive faster than ${size}. The latest was rejected ${duration(age)} ago.`;
  return { cause: 'Rate limited', limit: rate.policy, text };
}

/** Like "100/1m", or "5/1s with a burst of 10". */
export function sizeOf(policy: string, bounds: object | null): string | undefined {
  const { limit = [], max, rate, burst }: PlanBounds = bounds ?? {};
  if (policy === 'total') return max;
  if (policy !== 'rate') return [limit].flat().find((one) => one.endsWith(`/${policy}`));
  return burst === undefined || rate?.startsWith(`${burst}/`) ? rate : `${rate} with a burst of ${burst}`;
}

function nameOf({ policy, max }: LimitUsage): string {
  const size = digits(`${max}`);
  if (policy === 'total') return `the maximum of ${size}`;
  return policy === 'rate' ? `the burst of ${size}` : `the limit of ${size}/${policy}`;
}

/** The `remaining` of an allowance with unlimited overage. */
const UNLIMITED_ROOM = 999_999_999_999_999n;

/** Like `digits`, but without the number that the RateLimit headers have for no limit. */
export function remainingText(remaining: string | null): string {
  return remaining === null || remaining === `${UNLIMITED_ROOM}` ? 'unlimited' : digits(remaining);
}

/** The part of a limit's `used` that credits and overage paid for, which leaves the limit's own room alone. */
function paidBeyond({ policy }: LimitUsage, periods: readonly Period[]) {
  const open = periods.filter(({ open, unit }) => open && unit === policy);
  // After a change of anchor, several are open, and the latest to start is the plan's.
  const start = Math.max(...open.map((one) => new Date(one.start).getTime()));
  const rows = open.filter((one) => new Date(one.start).getTime() === start);
  const sum = (of: 'credited' | 'over') => rows.reduce((total, row) => total + BigInt(row[of]), 0n);
  const [credited, over] = [sum('credited'), sum('over')];
  return { credited, over, total: credited + over };
}

/** What a limit has left without credits and overage, before holds. It can be negative. */
function ownRoom(limit: LimitUsage, periods: readonly Period[]): bigint {
  return BigInt(`${limit.max}`) - BigInt(limit.used) + paidBeyond(limit, periods).total;
}

/** The part of a limit's `remaining` that needs neither credits nor overage. */
function ownRemainder(limit: LimitUsage, periods: readonly Period[]): bigint {
  const rest = ownRoom(limit, periods) - BigInt(limit.held);
  return rest > 0n ? rest : 0n;
}

/** A sentence about the usage that the allowance didn't pay for, with a leading space, or the empty string. */
function whoPaid(allowance: LimitUsage, periods: readonly Period[]): string {
  const { credited, over, total } = paidBeyond(allowance, periods);
  const payer = over <= 0n ? 'Credits' : credited > 0n ? 'Credits and overage' : 'Overage';
  return total > 0n ? ` ${payer} paid for ${digits(`${total}`)} of the ${digits(allowance.used)} used.` : '';
}

/**
 * Splits a limit's `used` into the amount that counts against its `max`, and a phrase for the rest, like "5,500 from credits".
 * The phrase is empty if there is no rest.
 */
export function splitUsage(limit: LimitUsage, plan: Plan | null, periods: readonly Period[]) {
  const { credited, over } = paidBeyond(limit, limit.policy === plan?.bill ? periods : []);
  // A refund can make a part negative.
  const parts = Object.entries({ credits: credited, overage: over }).filter(([, amount]) => amount > 0n);
  const own = parts.reduce((rest, [, amount]) => rest - amount, BigInt(limit.used));
  return {
    own: `${own > 0n ? own : 0n}`,
    beyond: parts.map(([payer, amount]) => `${digits(`${amount}`)} from ${payer}`).join(', '),
  };
}

/** The part of a limit's `remaining` that is beyond its `max`, like "500 from credits", or the empty string. */
function remainingBeyond(limit: LimitUsage, plan: Plan | null, periods: readonly Period[]): string {
  if (limit.policy !== plan?.bill || remainingText(limit.remaining) === 'unlimited') return '';
  const extra = BigInt(`${limit.remaining}`) - ownRemainder(limit, periods);
  const { overage }: PlanBounds = plan.bounds ?? {};
  return extra > 0n
    ? `${digits(`${extra}`)} from ${overage === undefined ? 'credits' : 'credits and overage'}`
    : '';
}

/** Explains why more remains than the allowance less what is used, if so. */
function beyondAllowance(
  allowance: LimitUsage | undefined,
  overage: string | undefined,
  periods: readonly Period[],
): string {
  if (!allowance?.max || !allowance.remaining || allowance.max === 'unlimited') return '';
  const own = ownRemainder(allowance, periods);
  const extra = BigInt(allowance.remaining) - own;
  const earlier = whoPaid(allowance, periods);
  if (extra <= 0n) return earlier;
  if (allowance.max === '0')
    return overage === 'unlimited'
      ? ' The plan includes no usage, so credits pay, and then overage.'
      : ` The plan includes no usage, so that is what ${overage === undefined ? 'credits' : 'credits and overage'} can pay for.`;
  const start = ` The limit of ${digits(allowance.max)}/${allowance.policy} has ${digits(`${own}`)} left`;
  if (overage === 'unlimited') return `${start}. After that, credits pay, and then overage.${earlier}`;
  return `${start}, and ${overage === undefined ? 'credits' : 'credits and overage'} add ${digits(`${extra}`)}.${earlier}`;
}

function whyExhausted(usage: LimitUsage, periods: readonly Period[]): string {
  const { policy, max, used, held, resetsInMs } = usage;
  const limit = nameOf(usage);
  if (max === '0') return `${limit} admits nothing`;
  if (policy === 'rate')
    return `${limit} is used up, and refills gradually within ${duration(resetsInMs ?? 0)}`;
  if (ownRoom(usage, periods) > 0n) return `${limit} is used up while holds reserve ${digits(held)}`;
  if (resetsInMs === null) return `${limit} is used up`;
  // A period's own end is exact, whatever this machine's clock says. After a change of zone or anchor, several can be open.
  const [period, other] = periods.filter((one) => one.open && one.unit === policy && `${one.used}` === used);
  const end = period && !other ? new Date(period.end).getTime() : Date.now() + resetsInMs;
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

/** The cells of a limit. `plan` is null unless it is one of a plan's, whose usage and remainder can exceed its maximum. */
export function limitRow(limit: LimitUsage, plan: Plan | null, periods: readonly Period[]): string[] {
  const { policy, used, held, max, remaining, resetsInMs } = limit;
  const withNote = (amount: string, note: string) => (note === '' ? amount : `${amount} (${note})`);
  return [
    policy,
    withNote(digits(used), splitUsage(limit, plan, periods).beyond),
    digits(held),
    max === null ? '–' : digits(max),
    remaining === null ? '–' : withNote(remainingText(remaining), remainingBeyond(limit, plan, periods)),
    resetsInMs === null ? '–' : duration(resetsInMs),
  ];
}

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
export function instant(time: number, timeZone: string): string {
  return new Date(Math.round(time / 1_000) * 1_000).toLocaleString('sv', { timeZone });
}
