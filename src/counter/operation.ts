/**
 * The registry of operations. An operation is a request whose result depends on the counter's value, such as "add 2 if the
 * total stays at or below 300". Each kind has one file in ops/, and CONTRIBUTING.md describes how to add another.
 */
import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { Kind, OperationResult } from './kind.ts';
import { add } from './ops/add.ts';
import { compareAndSet } from './ops/compare-and-set.ts';
import { remove } from './ops/delete.ts';
import { expire } from './ops/expire.ts';
import { get } from './ops/get.ts';
import { restore } from './ops/restore.ts';
import { set } from './ops/set.ts';
import { NOTHING, type Value, valueAt } from './value.ts';

const KINDS = { add, set, expire, delete: remove, get, restore, 'compare-and-set': compareAndSet };

export type Operation = ReturnType<(typeof KINDS)[keyof typeof KINDS]['decode']>;

/** The annotation makes the compiler check that each kind is registered under its own `type`. */
const byType: { readonly [T in Operation['type']]: Kind<Operation & { readonly type: T }> } = KINDS;
const byCode = new Map(Object.values(KINDS).map((kind) => [kind.code, kind]));

function kindOf({ type }: Operation): Kind<Operation> {
  return byType[type];
}

/** Applies `operation` to `value` as of the Unix time `now`, in milliseconds. */
export function applyOperation(value: Value, operation: Operation, now: number): OperationResult {
  return kindOf(operation).apply(valueAt(value, now), operation, now);
}

/** The permission that a client needs for `operation`. */
export function rightFor(operation: Operation): Kind<Operation>['right'] {
  return kindOf(operation).right;
}

/** Whether `operation` leaves every value unchanged. */
export function isReadOnly(operation: Operation): boolean {
  return rightFor(operation) === 'read';
}

/** Whether a missing counter is still missing after `operation`, as it is after a delete or a rejected addition. */
export function createsNothing(operation: Operation, now: number): boolean {
  return !valueAt(applyOperation(NOTHING, operation, now).value, now).exists;
}

/** Whether `operation` can set a TTL or start a rate limit window. */
export function setsExpiry(operation: Operation): boolean {
  return kindOf(operation).setsExpiry(operation);
}

export function encodeOperation(to: ByteWriter, operation: Operation): void {
  const kind = kindOf(operation);
  to.natural(kind.code);
  kind.encode(to, operation);
}

export function decodeOperation(from: ByteReader): Operation {
  const code = from.natural('operation code');
  const kind = byCode.get(code);
  if (kind === undefined) throw new MalformedError('operation code', 'a known code', code);
  return kind.decode(from);
}
