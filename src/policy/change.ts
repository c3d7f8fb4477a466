/**
 * The requests that change an assignment (docs/reference.md, "/counter/NAME/plan"). Each function checks what it can without the
 * counter, and throws an InvalidBounds. The rest is decided against the stored assignment when the operation is sent.
 */
import { isAllowance } from '../counter/accounts/account.ts';
import { longestPeriodOf } from '../counter/limits/calendar.ts';
import { meterFor } from '../counter/limits/meters.ts';
import type { Policy } from '../counter/limits/policy.ts';
import type { Assign, ChangeContext, ChangeVerdict } from '../counter/ops/assign.ts';
import { assignmentOf, checkedLength, checkPhase, checkUntil, defined, planFields } from './assignment.ts';
import type { Fields } from './fields.ts';
import {
  type AssignmentJson,
  assignmentAt,
  canonicalJson,
  decodeAssignment,
  encodeAssignment,
  hasSizes,
  lastingOf,
  membersOf,
  NOT_ASSIGNED,
  type ParsedAssignment,
  PERIOD_END,
  PHASE_MEMBERS,
  type Phase,
  parseAssignment,
  parsePhase,
  parseRevision,
  parseUntil,
  phaseAt,
  revisionIn,
  SCHEDULE_MEMBERS,
  untilJson,
} from './parsed-assignment.ts';
import type { DefinedPolicy } from './policies.ts';
import { InvalidBounds } from './syntax.ts';

/** Replaces the assignment with `json`. */
export function replacing(policy: Policy, json: unknown): Assign {
  const assignment = assignmentOf(policy, json);
  const parsed = parseAssignment(json, true);
  return changeOf(policy, assignment, null, parsed.revision, () => parsed);
}

export function clearing(policy: Policy, revision: number | undefined): Assign {
  return changeOf(
    policy,
    encodeAssignment({ ...NOT_ASSIGNED, revision }),
    null,
    revision,
    () => NOT_ASSIGNED,
  );
}

/** Merges `json`, which is a JSON merge patch (RFC 7396), into the assignment. */
export function patching(policy: Policy, json: unknown): Assign {
  const file = defined(policy);
  const patch = parsePatch(json);
  for (const plan of [patch.plan, patch.next?.plan]) if (plan !== undefined) planFields(file, plan);
  const text = JSON.stringify(patchJson(patch));
  return changeOf(policy, `patch ${text}`, text, patch.revision, (context) => {
    const stored = decodeAssignment(context.assignment);
    if (stored === null) return null;
    const current = assignmentAt(stored, context.now);
    const result = patched(file, current, patch);
    const field = overlookedBy(patch, current);
    if (result && field && untilOf(policy, result, context) !== current.until)
      throw new InvalidBounds(
        `${field} changes at ${untilJson(current.until)}, and another until would move that change too; ` +
          `use the same until, or set ${field} to confirm`,
      );
    return result;
  });
}

/** The scheduled change that `patch` would move with its `until`, although it is about other fields. */
function overlookedBy(patch: Patch, current: ParsedAssignment): 'plan' | 'blocked' | undefined {
  const { until, next } = patch;
  if (current.until === Infinity || typeof until !== 'number') return undefined;
  if (next === null || (next === undefined && isEmpty(patch))) return undefined;
  const [now, later] = [phaseJson(current), phaseJson(phaseAt(current, Infinity))];
  const isNamed = (name: 'plan' | 'blocked') =>
    names(patch, name) || (next !== undefined && (name === 'plan' ? choosesPlan(next) : names(next, name)));
  return (['plan', 'blocked'] as const).find((name) => now[name] !== later[name] && !isNamed(name));
}

function names(patch: PhasePatch, field: string): boolean {
  return phaseJson(patch)[field] !== undefined || patch.removed.includes(field);
}

/** An empty `then` stands for the default plan. */
function choosesPlan(then: PhasePatch): boolean {
  return names(then, 'plan') || isEmpty(then);
}

/** `compute` returns null if this node's policies can't determine the result. A `revision` of null removes the stored one. */
function changeOf(
  policy: Policy,
  request: string,
  patch: string | null,
  revision: number | null | undefined,
  compute: (context: ChangeContext) => ParsedAssignment | null,
): Assign {
  const decide = (context: ChangeContext): ChangeVerdict => {
    const stored = revisionIn(context.assignment);
    if (revision && stored && revision < stored) return { type: 'superseded' };
    const plan = () => policy.resolve(context.assignment, context.now);
    try {
      const result = compute(context);
      if (result === null) return { type: 'undecided', plan: plan() };
      const assignment = encodeAssignment({
        ...result,
        until: untilOf(policy, result, context),
        revision: revision === null ? undefined : (revision ?? stored),
      });
      return { type: 'changed', assignment: checkedLength(assignment) };
    } catch (error) {
      if (error instanceof InvalidBounds) return { type: 'invalid', reason: error.message };
      throw error;
    }
  };
  return { type: 'assign', assignment: request, change: { patch, decide } };
}

/** Turns `period-end` into a time. After a change of zone, the open period doesn't end when its calendar says. */
function untilOf(
  policy: Policy,
  { plan, overrides, until }: ParsedAssignment,
  { value, now }: ChangeContext,
): number {
  if (until !== PERIOD_END) return until;
  const found = policy.resolve(encodeAssignment({ plan, overrides, until: Infinity }), now);
  const calendars = found.bounds.limits
    .filter((limit) => limit.type === 'calendar')
    .sort((a, b) => longestPeriodOf(b.calendar) - longestPeriodOf(a.calendar));
  const limit = calendars.find((one) => isAllowance(one, found.bounds.terms?.billing)) ?? calendars[0];
  if (limit === undefined)
    throw new InvalidBounds('until: period-end requires a plan with a calendar limit, like 1000/month');
  return meterFor(value.meters, limit, now)?.ends ?? limit.ends[0];
}

function phaseJson({ plan, overrides }: Phase): AssignmentJson {
  return canonicalJson({ plan, overrides, until: Infinity });
}

/** The members that a patch sets, and the names of those that it removes. */
interface PhasePatch extends Phase {
  readonly removed: readonly string[];
}

/** Null removes a member, and undefined leaves it. */
interface Patch extends PhasePatch {
  readonly until: number | null | undefined;
  readonly next: PhasePatch | null | undefined;
  readonly revision: number | null | undefined;
}

function parsePatch(json: unknown): Patch {
  const members = membersOf(json, 'an assignment', SCHEDULE_MEMBERS);
  const optional = <T>(given: unknown, parse: (given: unknown) => T) =>
    given === undefined || given === null ? given : parse(given);
  const patch: Patch = {
    ...parsePhasePatch(members),
    until: optional(members.until, (until) => parseUntil(until, true)),
    next: optional(members.then, (then) => parsePhasePatch(membersOf(then, 'then'))),
    revision: optional(members.revision, parseRevision),
  };
  if (patch.until === null && patch.next) throw new InvalidBounds('then requires until');
  return patch;
}

function parsePhasePatch(members: AssignmentJson): PhasePatch {
  const phase = parsePhase(Object.fromEntries(Object.entries(members).filter(([, value]) => value !== null)));
  const kept = phaseJson(phase);
  return { ...phase, removed: PHASE_MEMBERS.filter((name) => name in members && !(name in kept)) };
}

/** Equal patches have the same JSON. Idempotency keys store a hash of it, so its form must never change. */
function patchJson(patch: Patch): AssignmentJson {
  const { until, next, revision } = patch;
  const own = (one: PhasePatch) => ({
    ...phaseJson(one),
    ...Object.fromEntries(one.removed.map((name) => [name, null])),
  });
  return {
    ...own(patch),
    until: typeof until === 'number' ? untilJson(until) : until,
    then: next && own(next),
    revision,
  };
}

function merged(phase: Phase, { plan, overrides, removed }: PhasePatch): Phase {
  const kept = Object.entries(phase.overrides).filter(([name]) => !removed.includes(name));
  return {
    plan: plan ?? (removed.includes('plan') ? undefined : phase.plan),
    overrides: { ...Object.fromEntries(kept), ...overrides },
  };
}

function isEmpty({ plan, overrides, removed }: PhasePatch): boolean {
  return plan === undefined && removed.length === 0 && Object.keys(overrides).length === 0;
}

/** `current` has not elapsed. Returns null if it has a plan that this node doesn't know, and the patch needs that. */
function patched(policy: DefinedPolicy, current: ParsedAssignment, patch: Patch): ParsedAssignment | null {
  const first = merged(current, patch);
  const result = { ...first, ...scheduleOf(current, first, patch) };
  const needed = [first.plan, patch.next ? result.next?.plan : undefined];
  if (needed.some((plan) => plan !== undefined && policy.fieldsOf(plan) === undefined)) return null;
  const isForBoth = patch.until === undefined && result.until !== Infinity;
  checkOverrides(policy, isForBoth ? [first, phaseAt(result, Infinity)] : [first], patch.overrides);
  if (patch.next && result.next) checkOverrides(policy, [result.next], patch.next.overrides);
  return result;
}

/** What the patch sets must apply to one of `phases`. A stored override that no longer applies is kept, and ignored. */
function checkOverrides(policy: DefinedPolicy, [first, second]: readonly Phase[], given: Fields): void {
  if (Object.keys(given).length === 0) return;
  try {
    checkPhase(policy, first as Phase, given);
  } catch (error) {
    if (second === undefined) throw error;
    checkPhase(policy, second, given);
  }
}

/** The `until` and the `then` after `patch`, which has turned the first phase of `current` into `first`. */
function scheduleOf(
  current: ParsedAssignment,
  first: Phase,
  patch: Patch,
): Pick<ParsedAssignment, 'until' | 'next'> {
  const until = patch.until === undefined ? current.until : (patch.until ?? Infinity);
  if (until === Infinity) {
    if (patch.next) throw new InvalidBounds('then requires until');
    return { until };
  }
  const isTemporary = current.until !== Infinity;
  if (patch.next === null) {
    if (patch.until !== undefined) checkUntil(first);
    return { until: hasSizes(first) ? until : Infinity };
  }
  if (!isTemporary && patch.next === undefined && isEmpty(patch))
    throw new InvalidBounds('until alone moves the end of a temporary assignment, but this counter has none');
  const stored = isTemporary ? phaseAt(current, Infinity) : current;
  const isNew = current.next === undefined || patch.until !== undefined;
  const before = patch.next && isNew ? newThen(stored, patch.next) : stored;
  const lasting = merged(before, patch.until === undefined ? patch : cycleIn(patch, before));
  if (patch.next) return { until, next: merged(lasting, patch.next) };
  return { until, next: lasting };
}

/** The zone and the billing day that a patch sets. If they ended with `until`, the customer would get a second allowance. */
function cycleIn({ overrides: { zone, anchor } }: Patch, lasting: Phase): PhasePatch {
  // The weekday of a temporary weekly limit must not replace the day of the month.
  const kept = lasting.overrides.anchor?.filter(({ unit }) => !anchor?.some((one) => one.unit === unit));
  const overrides = { ...(zone && { zone }), ...(anchor && { anchor: [...(kept ?? []), ...anchor] }) };
  return { plan: undefined, overrides, removed: [] };
}

/**
 * What a new `then` is merged into, where `stored` is what would last without it. A downgrade at renewal must neither move the
 * billing day nor lift a block, but it ends the contract's sizes. Other changes, such as a block after a grace period, keep them.
 */
function newThen(stored: Phase, given: PhasePatch): Phase {
  if (!choosesPlan(given)) return stored;
  const { plan, overrides } = lastingOf(stored);
  const { blocked } = stored.overrides;
  return { plan: isEmpty(given) ? undefined : plan, overrides: { ...overrides, blocked } };
}
