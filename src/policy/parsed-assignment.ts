/** The parsed form of an assignment, and how it combines with a plan. */
import * as z from 'zod';
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../counter/limits/policy.ts';
import { MAX_LIMITS } from '../limits.ts';
import { quote } from '../observe/quote.ts';
import {
  type Fields,
  fieldsFrom,
  formatValue,
  OVERRIDES,
  PLAN_FIELDS,
  parseFields,
  valuesOf,
} from './fields.ts';
import { InvalidBounds } from './syntax.ts';

/** What applies to a customer before `until`, or after it. */
export interface Phase {
  /** Without it, the policy's default applies. */
  readonly plan: string | undefined;
  readonly overrides: Fields;
}

export interface ParsedAssignment extends Phase {
  /** When this phase ends, as a Unix time in milliseconds, or Infinity. Only a request can have PERIOD_END. */
  readonly until: number;
  /** The member `then`, which follows `until`. Without it, only the `SIZES` end. */
  readonly next?: Phase | undefined;
  readonly revision?: number | undefined;
}

export const NOT_ASSIGNED: ParsedAssignment = { plan: undefined, overrides: {}, until: Infinity };
export const PERIOD_END = -1;

/** The name of a policy or a plan, which needs no escaping in a metric, a header or a CSV file. */
export const NAME = /^[a-z0-9][\w.-]{0,63}$/i;

const LASTING = OVERRIDES.filter(({ override }) => override.isLasting);
/** The names of the overrides that `until` ends. */
export const SIZES = OVERRIDES.filter((one) => !LASTING.includes(one)).map(({ name }) => name);
export const PHASE_MEMBERS = ['plan', ...OVERRIDES.map(({ name }) => name)];
export const SCHEDULE_MEMBERS = ['until', 'then', 'revision'];
const TIME = z.iso.datetime({ offset: true });
/** Later times have no form in RFC 3339. */
const YEAR_10000 = Date.UTC(10_000, 0);

/** Throws an InvalidBounds, as do the other parsers. */
export function parseAssignment(json: unknown, isRequest = false): ParsedAssignment {
  const members = membersOf(json, 'an assignment', SCHEDULE_MEMBERS);
  const { until, then, revision } = members;
  if (then !== undefined && until === undefined) throw new InvalidBounds('then requires until');
  return {
    ...parsePhase(members),
    until: until === undefined ? Infinity : parseUntil(until, isRequest),
    next: then === undefined ? undefined : parsePhase(membersOf(then, 'then')),
    revision: revision === undefined ? undefined : parseRevision(revision),
  };
}

/** Checks that `json` is an object with only the members of a phase and `others`. */
export function membersOf(json: unknown, what: string, others: readonly string[] = []): AssignmentJson {
  if (typeof json !== 'object' || json === null || Array.isArray(json))
    throw new InvalidBounds(`${what} must be a JSON object like {"plan": "pro"}`);
  const known = [...PHASE_MEMBERS, ...others];
  const unknown = Object.keys(json).find((name) => !known.includes(name));
  if (unknown === undefined) return json as AssignmentJson;
  if (PLAN_FIELDS.some(({ name }) => name === unknown))
    throw new InvalidBounds(`an assignment cannot override ${unknown}, which the policy sets`);
  if (SCHEDULE_MEMBERS.includes(unknown)) throw new InvalidBounds(`${what} cannot contain ${unknown}`);
  throw new InvalidBounds(`unknown field ${quote(unknown)}; expected ${known.join(', ')}`);
}

export function parsePhase(members: AssignmentJson): Phase {
  const { plan } = members;
  if (plan !== undefined && (typeof plan !== 'string' || !NAME.test(plan)))
    throw new InvalidBounds('plan must be the name of a plan, like "pro"');
  return { plan, overrides: parseFields(members, OVERRIDES) };
}

export function parseUntil(until: unknown, isRequest: boolean): number {
  if (isRequest && until === 'period-end') return PERIOD_END;
  const time = Date.parse(TIME.safeParse(until).data ?? '');
  if (time >= 0 && time < YEAR_10000) return time;
  const got = typeof until === 'string' ? `; got ${quote(until)}` : '';
  throw new InvalidBounds(
    `until must be period-end, or a time with an offset like 2027-02-01T00:00:00Z${got}`,
  );
}

export function parseRevision(revision: unknown): number {
  const text = typeof revision === 'number' || typeof revision === 'string' ? `${revision}` : '';
  if (/^[1-9][0-9]*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  const got = text === '' ? '' : `; got ${quote(text)}`;
  throw new InvalidBounds(`revision must be a number from 1 to ${Number.MAX_SAFE_INTEGER}${got}`);
}

export type AssignmentJson = Readonly<Record<string, unknown>>;

/** The inverse of `parseAssignment`. Equal assignments have the same JSON: lists are sorted, and a list of one item is that item. */
export function canonicalJson({ plan, overrides, until, next, revision }: ParsedAssignment): AssignmentJson {
  const members = OVERRIDES.filter(({ name }) => overrides[name] !== undefined).map((field) => {
    const { compare, format } = field.override;
    const sorted = valuesOf(overrides[field.name]).toSorted(compare);
    const items = sorted.map((value) => format?.(value) ?? formatValue(field, value));
    return [field.name, items.length === 1 ? items[0] : items];
  });
  return {
    ...(plan !== undefined && { plan }),
    ...Object.fromEntries(members),
    ...(until !== Infinity && { until: untilJson(until) }),
    ...(next && { then: canonicalJson({ plan: next.plan, overrides: next.overrides, until: Infinity }) }),
    ...(revision !== undefined && { revision }),
  };
}

export function untilJson(until: number): string {
  return until === PERIOD_END ? 'period-end' : new Date(until).toISOString().replace('.000', '');
}

export function encodeAssignment(parsed: ParsedAssignment): Assignment {
  const text = JSON.stringify(canonicalJson(parsed));
  return text === '{}' ? NO_ASSIGNMENT : text;
}

/** The plan that an assignment names for the time `now`. It usually needn't parse the rest, which a report has no time for. */
export function planIn(assignment: Assignment, now: number): string | undefined {
  const parsed = assignment.includes('"then"') ? decodeAssignment(assignment) : null;
  return parsed ? phaseAt(parsed, now).plan : /"plan":\s*"([a-z0-9][\w.-]*)"/i.exec(assignment)?.[1];
}

/** Works even if this node can't read the rest of the assignment, which must not make it lose its revision. */
export function revisionIn(assignment: Assignment): number | undefined {
  const revision = Number(/"revision":\s*"?([0-9]+)/.exec(assignment)?.[1]);
  return Number.isSafeInteger(revision) && revision > 0 ? revision : undefined;
}

/** Whether nothing is assigned, apart from a revision that has survived. */
export function isCleared(assignment: Assignment): boolean {
  return assignment === encodeAssignment({ ...NOT_ASSIGNED, revision: revisionIn(assignment) });
}

export function hasSizes({ overrides }: Phase): boolean {
  return SIZES.some((size) => overrides[size] !== undefined);
}

/** What is left of a phase after an `until` without `then`. */
export function lastingOf({ plan, overrides }: Phase): Phase {
  return { plan, overrides: fieldsFrom(LASTING, ({ name }) => valuesOf(overrides[name])) };
}

export function phaseAt(parsed: ParsedAssignment, now: number): Phase {
  return now < parsed.until ? parsed : (parsed.next ?? lastingOf(parsed));
}

/** `parsed` until it has elapsed, and from then on what follows it. */
export function assignmentAt(parsed: ParsedAssignment, now: number): ParsedAssignment {
  if (now < parsed.until) return parsed;
  return { ...phaseAt(parsed, now), until: Infinity, revision: parsed.revision };
}

/** Null if this node can't read it. It may come from an edited backup, or from a node with newer time zone data. */
export function decodeAssignment(assignment: Assignment): ParsedAssignment | null {
  try {
    return parseAssignment(assignment === NO_ASSIGNMENT ? {} : JSON.parse(assignment));
  } catch {
    return null;
  }
}

/** A limit replaces the one with the same period, or is added. Any other field replaces that of `base`. */
export function overridden(base: Fields, overrides: Fields): Fields {
  const [old, given] = [base.limit, overrides.limit];
  if (old === undefined || given === undefined) return { ...base, ...overrides };
  const replaced = old.map((limit) => given.find(({ period }) => period === limit.period) ?? limit);
  return {
    ...base,
    ...overrides,
    limit: [...replaced, ...given.filter((limit) => !replaced.includes(limit))],
  };
}

/**
 * The fields of a plan with `overrides`, and the names of those that are ignored because they have nothing to apply to. That
 * happens when the plan has changed since they were assigned, or when a zone or an anchor was meant for a limit that has ended.
 */
export function fieldsUnder(
  plan: Fields,
  mode: Policy['mode'],
  overrides: Fields,
): { readonly fields: Fields; readonly kept: Fields; readonly ignored: readonly string[] } {
  const given = withinMaxLimits(plan, overrides);
  const { limit = [], rate, history } = overridden(plan, given);
  const target = {
    mode,
    periods: limit.map(({ period }) => period),
    hasRate: rate !== undefined,
    hasHistory: history !== undefined,
  };
  const kept = fieldsFrom(OVERRIDES, ({ name, override }) =>
    valuesOf(given[name]).filter((value) => override.appliesTo?.(target, value) ?? true),
  );
  const ignored = OVERRIDES.filter(
    ({ name }) => valuesOf(kept[name]).length < valuesOf(overrides[name]).length,
  );
  return { fields: overridden(plan, kept), kept, ignored: ignored.map(({ name }) => name) };
}

/** `overrides` without the limits and the rate that the plan has no room for. Stored limits are sorted, and the longest stay. */
function withinMaxLimits(plan: Fields, overrides: Fields): Fields {
  const own = plan.limit ?? [];
  const rate = own.length < MAX_LIMITS ? overrides.rate : undefined;
  const room = MAX_LIMITS - own.length - ((rate ?? plan.rate) === undefined ? 0 : 1);
  const added = (overrides.limit ?? []).filter(({ period }) => own.every((one) => one.period !== period));
  if (added.length <= room && rate === overrides.rate) return overrides;
  const excess = added.slice(0, added.length - room);
  const limit = overrides.limit?.filter((one) => !excess.includes(one));
  return fieldsFrom(OVERRIDES, ({ name }) => valuesOf({ ...overrides, rate, limit }[name]));
}
