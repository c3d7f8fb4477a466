/**
 * The registry of operations. An operation is a request whose result depends on the counter's value, such as "add 2 if the
 * total stays at or below 300". Each kind has one file in ops/, and CONTRIBUTING.md describes how to add another.
 */
import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import { labeled } from './accounts/account.ts';
import type { Key } from './entries/entry.ts';
import type { AnyKind, EntryInput, EntryKind, EntryOutcome, Kind, ScriptEffect } from './kind.ts';
import { type Bounds, decodeBounds, encodeBounds } from './limits/bounds.ts';
import {
  type Assignment,
  type Governed,
  NO_ASSIGNMENT,
  type PolicyRule,
  type Resolved,
  underPlan,
  type WithPlan,
} from './limits/policy.ts';
import { add } from './ops/add.ts';
import { type Assign, assign, type Change } from './ops/assign.ts';
import { commitHold } from './ops/commit-hold.ts';
import { remove } from './ops/delete.ts';
import { erase } from './ops/erase.ts';
import { expire } from './ops/expire.ts';
import { extendHold } from './ops/extend-hold.ts';
import { fenceHold } from './ops/fence-hold.ts';
import { get } from './ops/get.ts';
import { getHold } from './ops/get-hold.ts';
import { grant } from './ops/grant.ts';
import { hold } from './ops/hold.ts';
import { ifUnchanged } from './ops/if-unchanged.ts';
import { resizeHold } from './ops/resize-hold.ts';
import { restore } from './ops/restore.ts';
import { restoreEntry } from './ops/restore-entry.ts';
import { revoke } from './ops/revoke.ts';
import { type SetValue, set } from './ops/set.ts';
import { voidHold } from './ops/void-hold.ts';
import type { OperationResult } from './result.ts';
import { isSameValue, NOTHING, type Value, valueAt } from './value.ts';

const KINDS = {
  add,
  set,
  expire,
  delete: remove,
  get,
  restore,
  assign,
  erase,
  'if-unchanged': ifUnchanged,
};

const ENTRY_KINDS = {
  hold,
  'commit-hold': commitHold,
  'void-hold': voidHold,
  'extend-hold': extendHold,
  'resize-hold': resizeHold,
  'fence-hold': fenceHold,
  'get-hold': getHold,
  'restore-entry': restoreEntry,
  grant,
  revoke,
};

export type Operation = ReturnType<(typeof KINDS)[keyof typeof KINDS]['decode']>;
export type EntryOperation = ReturnType<(typeof ENTRY_KINDS)[keyof typeof ENTRY_KINDS]['decode']>;
export type AnyOperation = Operation | EntryOperation;

export type KeyedOperation = AnyOperation & { readonly key: Key };
/** An operation as a client requests it. */
export type BatchedOperation = ((Operation & { readonly key?: undefined }) | KeyedOperation) & Governed;

/** The annotations make the compiler check that each kind is registered under its own `type`. */
const byType: { readonly [T in Operation['type']]: Kind<Operation & { readonly type: T }> } = KINDS;
const entryKindsByType: {
  readonly [T in EntryOperation['type']]: EntryKind<EntryOperation & { readonly type: T }>;
} = ENTRY_KINDS;
const ALL_KINDS: Readonly<Record<AnyOperation['type'], AnyKind<AnyOperation>>> = { ...KINDS, ...ENTRY_KINDS };
/** The `in` operator is several times slower once it has seen two types. */
const ENTRY_TYPES = new Set(Object.keys(ENTRY_KINDS));
const byCode = new Map(Object.values(ALL_KINDS).map((kind) => [kind.code, kind]));

export function kindOf({ type }: Operation): Kind<Operation> {
  return byType[type];
}

export function isEntryOperation(operation: AnyOperation): operation is EntryOperation {
  return ENTRY_TYPES.has(operation.type);
}

/** Null if `operation` is not an entry operation. */
export function entryKindOf(operation: AnyOperation): EntryKind<EntryOperation> | null {
  return isEntryOperation(operation) ? entryKindsByType[operation.type] : null;
}

export function ignoresMaxKeys(operation: AnyOperation): boolean {
  return entryKindOf(operation)?.ignoresMaxKeys ?? false;
}

export function isUrgent(operation: AnyOperation): boolean {
  return entryKindOf(operation)?.isUrgent ?? false;
}

export function applyEntryOperation(
  value: Value,
  operation: EntryOperation,
  input: EntryInput,
): EntryOutcome {
  const kind: EntryKind<EntryOperation> = entryKindsByType[operation.type];
  return kind.apply(valueFor(operation, valueAt(value, input.now)), operation, input);
}

/** Applies `operation` to `value` as of the Unix time `now`, in milliseconds. */
export function applyOperation(value: Value, operation: Operation, now: number): OperationResult {
  return kindOf(operation).apply(valueFor(operation, valueAt(value, now)), operation, now);
}

/** The current value as `operation` finds it. Any operation that knows the plan labels the periods that have none. */
function valueFor(operation: AnyOperation, current: Value): Value {
  const bounds = (operation as WithPlan).currentPlan ?? (operation as Bounds);
  return bounds.terms?.billing ? labeled(current, bounds.terms.billing, bounds.limits) : current;
}

/** Whether a policy decides anything about `operation` that depends on the counter's assignment. */
export function dependsOnPlan(operation: AnyOperation): boolean {
  const kind = ALL_KINDS[operation.type];
  return kind.takesPlan || kind.bounds(operation) !== null;
}

/** The permission that a client needs for `operation`. */
export function rightFor({ type }: AnyOperation): AnyKind<AnyOperation>['right'] {
  return ALL_KINDS[type].right;
}

export function isWriteOperation(operation: AnyOperation): boolean {
  return ALL_KINDS[operation.type].isWrite(operation);
}

export function boundsIn(operation: AnyOperation): (AnyOperation & Bounds) | null {
  return ALL_KINDS[operation.type].bounds(operation);
}

export function policyRuleOf(operation: AnyOperation): PolicyRule {
  return ALL_KINDS[operation.type].underPolicy(operation);
}

/** `operation` with the bounds that its policy gives a counter with `assignment`. Returns it as it is if it has no use for them. */
export function resolved<O extends AnyOperation & Governed>(
  operation: O,
  assignment: Assignment,
  now: number,
): O {
  const { policy } = operation;
  if (policy === undefined) return operation;
  const kind = ALL_KINDS[operation.type];
  const charge = kind.bounds(operation);
  if (charge === null && !kind.takesPlan) return operation;
  const plan = policy.resolve(assignment, now);
  return charge === null
    ? { ...operation, currentPlan: plan.bounds, policy: undefined }
    : (underPlan(charge, plan) as AnyOperation as O);
}

/** The change of assignment that the origin has yet to decide for `operation`, if any. */
export function changeIn(operation: AnyOperation): Change | undefined {
  return (operation as Assign).change;
}

/** The total that `operation` replaces the counter's with, if it is a set. */
export function totalIn(operation: AnyOperation): bigint | undefined {
  return (operation as SetValue).total;
}

export function isResolved<O extends AnyOperation>(operation: O): operation is O & Resolved {
  return (operation as Partial<Resolved>).plan !== undefined;
}

export function mayAssign(operation: AnyOperation): operation is Operation {
  return !isEntryOperation(operation) && kindOf(operation).assigns !== null;
}

/** Whether a success removes the assignment along with the value. */
export function isErase(operation: AnyOperation): boolean {
  return mayAssign(operation) && kindOf(operation).freesSpace;
}

/** The counter's assignment after `operation` had `result`. */
export function assignmentAfter(
  current: Assignment,
  operation: Operation,
  { type }: OperationResult,
): Assignment {
  return (type === 'counted' ? kindOf(operation).assigns?.after(operation, current) : null) ?? current;
}

export function identityOf(operation: AnyOperation): AnyOperation {
  return ALL_KINDS[operation.type].identity(operation);
}

/** Null if scripts can't run `operation`. They commit with the `add` permission, so they can't do what needs `admin`. */
export function effectInScript(operation: AnyOperation): ScriptEffect | null {
  if (isEntryOperation(operation)) return null;
  const kind = kindOf(operation);
  return kind.right === 'admin' ? null : kind.inScript(operation);
}

/** Whether a rejection of `operation` only makes its origin try again. */
export function isOptimistic(operation: AnyOperation): boolean {
  return !isEntryOperation(operation) && kindOf(operation).optimistic !== null;
}

/** Whether a rejection of `operation` reserves the counter's next vote for its retry. */
export function reserves(operation: Operation): boolean {
  return kindOf(operation).optimistic?.reserves(operation) ?? false;
}

/** Whether a read can always stand in for `operation`. */
export function isReadOnly(operation: Operation): boolean {
  return !isWriteOperation(operation) && !reserves(operation);
}

/** Whether `operation` has a bound or a condition that a client can run into. */
export function mayBeRejected(operation: Operation): boolean {
  return kindOf(operation).whenBlocked(operation) !== null;
}

/**
 * Whether `operation` is rejected, or saturates, and leaves `value` as it is at `now`. Other rejections start a TTL or
 * raise a bucket's rate.
 */
export function isPureRejection(value: Value, operation: Operation, now: number): boolean {
  const whenBlocked = kindOf(operation).whenBlocked(operation);
  if (whenBlocked === null) return false;
  const before = valueAt(value, now);
  const result = kindOf(operation).apply(valueFor(operation, before), operation, now);
  const isRejected = result.type !== 'counted' || whenBlocked === 'saturates';
  return isRejected && isSameValue(before, result.value);
}

/** Whether a missing counter is still missing, without holds or meters, after `operation`, as after a delete or a rejected addition. */
export function createsNothing(operation: Operation, now: number): boolean {
  const result = applyOperation(NOTHING, operation, now);
  if (assignmentAfter(NO_ASSIGNMENT, operation, result) !== NO_ASSIGNMENT) return false;
  const { exists, holds, meters, credits } = valueAt(result.value, now);
  return !exists && holds === null && meters.length === 0 && credits === undefined;
}

/**
 * Whether `operation` needs a synchronized clock, because it can set a TTL, start a meter or write an entry that expires.
 * A sequence doesn't: it is applied at most once regardless of clocks.
 */
export function setsExpiry(operation: BatchedOperation): boolean {
  if (operation.key?.sequence === null || operation.policy !== undefined || isEntryOperation(operation))
    return true;
  return kindOf(operation).setsExpiry(operation);
}

/** Added to a kind's code if `currentPlan` follows the operation. */
const WITH_PLAN = 64;

export function encodeOperation(to: ByteWriter, operation: AnyOperation): void {
  const kind = ALL_KINDS[operation.type];
  const { currentPlan } = operation as WithPlan;
  to.natural(kind.code + (currentPlan === undefined ? 0 : WITH_PLAN));
  kind.encode(to, operation);
  if (currentPlan !== undefined) encodeBounds(to, currentPlan);
}

export function decodeOperation(from: ByteReader): AnyOperation {
  const code = from.natural('operation code');
  const kind = byCode.get(code < WITH_PLAN ? code : code - WITH_PLAN);
  if (kind === undefined || (code >= WITH_PLAN && !kind.takesPlan))
    throw new MalformedError('operation code', 'a known code', code);
  const operation = kind.decode(from);
  return code < WITH_PLAN ? operation : Object.assign({ currentPlan: decodeBounds(from) }, operation);
}
