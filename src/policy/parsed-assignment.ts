/** The parsed form of an assignment, and how it combines with a plan. */
import * as z from 'zod';
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../counter/limits/policy.ts';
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

export interface ParsedAssignment {
  /** Without it, the policy's default applies. */
  readonly plan: string | undefined;
  readonly overrides: Fields;
  /** When the `SIZES` end, as a Unix time in milliseconds, or Infinity. */
  readonly until: number;
}

/** The name of a policy or a plan, which needs no escaping in a metric, a header or a CSV file. */
export const NAME = /^[a-z0-9][\w.-]{0,63}$/i;

const LASTING = OVERRIDES.filter(({ override }) => override.isLasting);
/** The names of the overrides that `until` ends. */
export const SIZES = OVERRIDES.filter((one) => !LASTING.includes(one)).map(({ name }) => name);
const MEMBERS = ['plan', ...OVERRIDES.map(({ name }) => name), 'until'];
const TIME = z.iso.datetime({ offset: true });
/** Later times have no form in RFC 3339. */
const YEAR_10000 = Date.UTC(10_000, 0);

/** Throws an InvalidBounds. */
export function parseAssignment(json: unknown): ParsedAssignment {
  if (typeof json !== 'object' || json === null || Array.isArray(json))
    throw new InvalidBounds('an assignment must be a JSON object like {"plan": "pro"}');
  const unknown = Object.keys(json).find((name) => !MEMBERS.includes(name));
  if (PLAN_FIELDS.some(({ name }) => name === unknown))
    throw new InvalidBounds(`an assignment cannot override ${unknown}, which the policy sets`);
  if (unknown !== undefined)
    throw new InvalidBounds(`unknown field ${quote(unknown)}; expected ${MEMBERS.join(', ')}`);
  const members = json as Record<string, unknown>;
  const { plan, until } = members;
  if (plan !== undefined && (typeof plan !== 'string' || !NAME.test(plan)))
    throw new InvalidBounds('plan must be the name of a plan, like "pro"');
  return {
    plan,
    overrides: parseFields(members, OVERRIDES),
    until: until === undefined ? Infinity : parseUntil(until),
  };
}

function parseUntil(until: unknown): number {
  const time = Date.parse(TIME.safeParse(until).data ?? '');
  if (time >= 0 && time < YEAR_10000) return time;
  const got = typeof until === 'string' ? `; got ${quote(until)}` : '';
  throw new InvalidBounds(`until must be a time with an offset, like 2027-02-01T00:00:00Z${got}`);
}

export type AssignmentJson = Readonly<Record<string, unknown>>;

/** The inverse of `parseAssignment`. Equal assignments have the same JSON: lists are sorted, and a list of one item is that item. */
export function canonicalJson({ plan, overrides, until }: ParsedAssignment): AssignmentJson {
  const members = OVERRIDES.filter(({ name }) => overrides[name] !== undefined).map((field) => {
    const { compare, format } = field.override;
    const sorted = valuesOf(overrides[field.name]).toSorted(compare);
    const items = sorted.map((value) => format?.(value) ?? formatValue(field, value));
    return [field.name, items.length === 1 ? items[0] : items];
  });
  return {
    ...(plan !== undefined && { plan }),
    ...Object.fromEntries(members),
    ...(until !== Infinity && { until: new Date(until).toISOString().replace('.000', '') }),
  };
}

export function encodeAssignment(parsed: ParsedAssignment): Assignment {
  const text = JSON.stringify(canonicalJson(parsed));
  return text === '{}' ? NO_ASSIGNMENT : text;
}

/** The plan that an assignment names, without parsing the rest of it. */
export function planIn(assignment: Assignment): string | undefined {
  return /"plan":\s*"([a-z0-9][\w.-]*)"/i.exec(assignment)?.[1];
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
 * The fields that apply at `now`, and the overrides that are ignored because they have nothing to apply to. That happens when
 * the plan has changed since it was assigned, or when a zone or an anchor was meant for a limit that `until` has ended.
 */
export function fieldsUnder(
  plan: Fields,
  mode: Policy['mode'],
  { overrides, until }: ParsedAssignment,
  now: number,
): { readonly fields: Fields; readonly ignored: readonly string[] } {
  const given = now < until ? overrides : fieldsFrom(LASTING, ({ name }) => valuesOf(overrides[name]));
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
  const ignored = OVERRIDES.filter(({ name }) => valuesOf(kept[name]).length < valuesOf(given[name]).length);
  return { fields: overridden(plan, kept), ignored: ignored.map(({ name }) => name) };
}

/** Whether an assignment has a member that version 1.1 can't read, and would take for an unknown plan. */
export function hasNewMembers(assignment: Assignment = NO_ASSIGNMENT): boolean {
  return /"(overage|blocked|then|revision)"\s*:/.test(assignment);
}
