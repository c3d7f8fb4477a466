/**
 * Validates the JSON of a subscription or an override, and gives equal ones the same form: members are in a fixed order, lists are
 * sorted, and a list of one item is that item. Every function throws an InvalidBounds.
 */
import { quote } from '../../base/observe/quote.ts';
import { CALENDAR_MS } from '../limits/calendar.ts';
import { isObject, type Json, NAME, type Override, type Phase, type Subscription } from './assignment.ts';
import { checkAnchors, checkLimits, checkLongestLimit } from './bounds.ts';
import {
  CYCLE,
  type Fields,
  formatValue,
  PHASE_FIELDS,
  PLAN_FIELDS,
  parseFields,
  SIZES,
  SUBSCRIPTION_FIELDS,
  valuesOf,
} from './fields.ts';
import { type DefinedPolicy, planBounds } from './policies.ts';
import { replaced } from './sizes.ts';
import { InvalidBounds, parseInstant, timeJson } from './syntax.ts';

export const PERIOD_END = 'period-end';

const namesOf = (fields: readonly { readonly name: string }[]) => fields.map(({ name }) => name);
const PHASE_MEMBERS = ['plan', ...namesOf(PHASE_FIELDS)];
export const SUBSCRIPTION_MEMBERS = [...PHASE_MEMBERS, ...namesOf(CYCLE), 'until', 'then', 'revision'];

const MAX_PLANS_LISTED = 10;

/** A `zone` or an `anchor` of null removes the stored one. `until` may still be PERIOD_END. */
export function parseSubscription(policy: DefinedPolicy, json: unknown): Subscription {
  const members = membersOf(json, 'a subscription', SUBSCRIPTION_MEMBERS);
  const { until, then, revision } = members;
  if (then !== undefined && until === undefined) throw new InvalidBounds('then requires until');
  if (until !== undefined && then === undefined)
    throw new InvalidBounds(
      'until requires then, like {"plan": "free"}; for a temporary raise or block, use an override',
    );
  const removed = CYCLE.filter(({ name }) => members[name] === null);
  const cycle = parseFields(
    members,
    CYCLE.filter((one) => !removed.includes(one)),
  );
  checkAnchors(cycle);
  const next = then === undefined ? undefined : membersOf(then, 'then', PHASE_MEMBERS);
  return {
    ...parsePhase(policy, members, 'a subscription'),
    ...canonical(cycle),
    ...Object.fromEntries(removed.map(({ name }) => [name, null])),
    ...(next && {
      until: parseSubscriptionEnd(policy, until),
      // A trial may end in no subscription at all.
      then: Object.keys(next).length === 0 ? {} : parsePhase(policy, next, 'then'),
    }),
    ...(revision !== undefined && { revision: parseRevision(revision) }),
  };
}

function parsePhase(policy: DefinedPolicy, members: Json, what: string): Phase {
  const { plan } = members;
  const fields = parseFields(members, PHASE_FIELDS);
  // Where there is a choice, a forgotten plan must not downgrade the customer.
  const name = plan === undefined && policy.plans.size === 1 ? policy.defaultPlan : plan;
  const planned = typeof name === 'string' ? policy.fieldsOf(name) : undefined;
  if (planned === undefined) {
    const problem =
      typeof name === 'string'
        ? `unknown plan ${quote(name)}`
        : `${what} must name its plan, because nothing is merged`;
    const listed = [...policy.plans.keys().take(MAX_PLANS_LISTED)].join(', ');
    const more = policy.plans.size - MAX_PLANS_LISTED;
    throw new InvalidBounds(
      `${problem}; the policy ${policy.name} has ${listed}${more > 0 ? ` and ${more} more` : ''}`,
    );
  }
  planBounds(policy, replaced(planned, fields));
  checkLongestLimit(fields, policy.billingUnit);
  return { ...(typeof plan === 'string' && { plan }), ...canonical(fields) };
}

/** `until` may still be PERIOD_END. */
export function parseOverride(policy: DefinedPolicy, id: string, json: unknown): Omit<Override, 'id'> {
  if (!NAME.test(id))
    throw new InvalidBounds(
      `an override's ID must have up to 64 letters, digits, dots, hyphens and underscores, and start with a letter or a digit; got ${quote(id)}`,
    );
  const { raise, cap, blocked, until } = membersOf(json, 'an override', ['raise', 'cap', 'blocked', 'until']);
  if (blocked !== undefined && blocked !== true)
    throw new InvalidBounds('blocked must be true; to lift a block, delete its override');
  if ([raise, cap, blocked].every((one) => one === undefined))
    throw new InvalidBounds('an override requires raise, cap or blocked, like {"blocked": true}');
  const override = {
    ...(raise !== undefined && { raise: parseSizes(policy, raise, 'raise') }),
    ...(cap !== undefined && { cap: parseSizes(policy, cap, 'cap') }),
    ...(blocked === true && { blocked: true as const }),
    ...(until !== undefined && { until: parseUntil(policy, until) }),
  };
  if (raise !== undefined && until === undefined)
    throw new InvalidBounds(
      "a raise requires until, or it would outlive a cancellation; put a contract's sizes in its subscription",
    );
  return override;
}

function parseSizes({ billingUnit }: DefinedPolicy, json: unknown, what: string): Json {
  const fields = parseFields(membersOf(json, what, namesOf(SIZES)), SIZES);
  if (Object.keys(fields).length === 0)
    throw new InvalidBounds(`${what} requires a size, like {"rate": "500/1s"}`);
  checkLimits(fields);
  if (fields.limit?.some(({ period }) => period === billingUnit))
    throw new InvalidBounds(
      `no override changes the allowance per ${billingUnit}, because that would reprice usage; to give more, grant credits, ` +
        'and to bound spending, cap the overage',
    );
  return canonical(fields);
}

/** Checks that `json` is an object with only the `known` members. */
function membersOf(json: unknown, what: string, known: readonly string[]): Json {
  if (!isObject(json))
    throw new InvalidBounds(`${what} must be a JSON object with any of ${known.join(', ')}`);
  const unknown = Object.keys(json).find((name) => !known.includes(name));
  if (unknown === undefined) return json;
  if (what === 'then' && namesOf(CYCLE).includes(unknown))
    throw new InvalidBounds(`then cannot contain ${unknown}, which holds before and after until`);
  const isKnown = [...SUBSCRIPTION_MEMBERS, ...namesOf(PLAN_FIELDS)].includes(unknown);
  const problem = isKnown ? `${what} cannot contain ${unknown}` : `unknown field ${quote(unknown)}`;
  throw new InvalidBounds(`${problem}; expected ${known.join(', ')}`);
}

function parseUntil({ billingUnit, name }: DefinedPolicy, until: unknown): string {
  if (until !== PERIOD_END) return timeJson(parseInstant(until, 'until', 'period-end'));
  if (billingUnit !== null) return until;
  throw new InvalidBounds(
    `period-end is the end of the billing period, but the policy ${name} has no history; pass a time`,
  );
}

/** A customer with a daily or weekly allowance usually pays by the month, so such a period ends long before their paid time does. */
function parseSubscriptionEnd(policy: DefinedPolicy, until: unknown): string {
  const { billingUnit: unit, name } = policy;
  if (until !== PERIOD_END || unit === null || CALENDAR_MS[unit] >= CALENDAR_MS.month)
    return parseUntil(policy, until);
  throw new InvalidBounds(
    `the policy ${name} is billed by the ${unit}, so period-end would end the subscription within the ${unit}; ` +
      'pass the time until which the customer has paid, like 2027-02-10T00:00:00Z',
  );
}

function parseRevision(revision: unknown): number {
  const text = typeof revision === 'number' || typeof revision === 'string' ? `${revision}` : '';
  if (/^[1-9][0-9]*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  const got = text === '' ? '' : `; got ${quote(text)}`;
  throw new InvalidBounds(`revision must be a number from 1 to ${Number.MAX_SAFE_INTEGER}${got}`);
}

function canonical(fields: Fields): Json {
  const members = SUBSCRIPTION_FIELDS.filter(({ name }) => fields[name] !== undefined).map((field) => {
    const { compare, format } = field.subscription;
    const sorted = valuesOf(fields[field.name]).toSorted(compare);
    const items = sorted.map((value) => format?.(value) ?? formatValue(field, value));
    return [field.name, items.length === 1 ? items[0] : items];
  });
  return Object.fromEntries(members);
}
