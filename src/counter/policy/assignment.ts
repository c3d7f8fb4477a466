/**
 * An assignment as it is stored: the JSON of a customer's subscription, with their overrides as one more member. change.ts validates
 * what goes into it. Times are RFC 3339 in the JSON, and Unix times in milliseconds elsewhere.
 */
import { type Assignment, NO_ASSIGNMENT } from '../limits/policy.ts';

export type Json = Readonly<Record<string, unknown>>;

/** What applies before `until`, or after it: a plan and the fields that replace its own. Without a plan, the policy's default applies. */
export interface Phase extends Json {
  readonly plan?: string;
}

/** The cycle, which is `zone` and `anchor`, and the `revision` hold before and after `until`. */
export interface Subscription extends Phase {
  readonly until?: string;
  readonly then?: Phase;
  readonly revision?: number;
}

export interface Override {
  readonly id: string;
  readonly raise?: Json;
  readonly cap?: Json;
  readonly blocked?: true;
  readonly until?: string;
}

export interface Assigned {
  readonly subscription: Subscription;
  /** In order of their IDs. Those that have ended stay until the next change. */
  readonly overrides: readonly Override[];
}

export const NOT_ASSIGNED: Assigned = { subscription: {}, overrides: [] };

/** The name of a policy, a plan or an override, which needs no escaping in a metric, a header or a CSV file. */
export const NAME = /^[a-z0-9][\w.-]{0,63}$/i;

export function isObject(json: unknown): json is Json {
  return typeof json === 'object' && json !== null && !Array.isArray(json);
}

export function encodeAssignment({ subscription, overrides }: Assigned): Assignment {
  const text = JSON.stringify(overrides.length === 0 ? subscription : { ...subscription, overrides });
  return text === '{}' ? NO_ASSIGNMENT : text;
}

/** Null if it doesn't have the right shape, as after a backup was edited. Its fields are parsed only when they take effect. */
export function decodeAssignment(assignment: Assignment): Assigned | null {
  if (assignment === NO_ASSIGNMENT) return NOT_ASSIGNED;
  try {
    const json = JSON.parse(assignment);
    const { overrides = [], ...subscription } = json;
    const parts = [json, subscription.then ?? {}, ...overrides];
    const isValid = (one: unknown) =>
      isObject(one) && !Number.isNaN(endOf(one)) && typeof (one.plan ?? '') === 'string';
    return Array.isArray(overrides) && parts.every(isValid) ? { subscription, overrides } : null;
  } catch {
    return null;
  }
}

/** The subscription in the API. Null if there is none, or if this node can't read it. */
export function subscriptionIn(assignment: Assignment): Subscription | null {
  const { subscription } = decodeAssignment(assignment) ?? NOT_ASSIGNED;
  return Object.keys(subscription).length === 0 ? null : subscription;
}

export function endOf({ until }: { readonly until?: string }): number {
  return until === undefined ? Infinity : Date.parse(until);
}

/** Every `until`, earliest first. */
export function scheduleOf({ subscription, overrides }: Assigned): number[] {
  const ends = [subscription, ...overrides].map(endOf).filter((end) => end < Infinity);
  return ends.sort((a, b) => a - b);
}

/** The phase at `time`, with the cycle. */
export function phaseAt(subscription: Subscription, time: number): Phase {
  const { until: _until, then, revision: _revision, ...first } = subscription;
  return time < endOf(subscription) ? first : { ...then, zone: first.zone, anchor: first.anchor };
}

export function overridesAt({ overrides }: Assigned, time: number): Override[] {
  return overrides.filter((one) => time < endOf(one));
}

/** The plan that an assignment names for `time`. */
export function planIn(assignment: Assignment, time: number): string | undefined {
  return phaseAt((decodeAssignment(assignment) ?? NOT_ASSIGNED).subscription, time).plan;
}
