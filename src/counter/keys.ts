/**
 * Idempotency keys: a request that is repeated with its key counts once, and gets its first answer again.
 *
 * A key is a UUIDv7 (RFC 9562), which has its time of birth inside, and a number, which a client counts up from request to
 * request. The state of a counter remembers the last number of each key. It forgets old keys, and refuses all that were born
 * no later than one that it has forgotten.
 */
import { KEY_LIVES_MS, KEYS_BYTES, MIN_KEYS_BYTES } from '../limits.ts';
import type { NodeName } from '../paxos/ballot.ts';
import { type Step, type StepResult, TOO_LARGE, take, type Value } from './steps.ts';

export interface Key {
  /** The 16 bytes of the UUID, a character for each. */
  readonly id: string;
  readonly number: number;
}

/** What a key was used for. */
export interface KeyUse extends Key {
  /** Of the step, so that a key that is used for another one is noticed. */
  readonly digest: number;
}

export function isSameUse(a: KeyUse, b: KeyUse): boolean {
  return a.number === b.number && a.digest === b.digest && a.id === b.id;
}

/** One step with its key. Several nodes may send it at once, and each is answered. */
export interface KeyedStep extends KeyUse {
  readonly origin: NodeName;
  readonly step: Step;
}

/** The last step of a key. */
export interface KeptAnswer extends KeyUse {
  /** Milliseconds from the birth of the key until the step was taken, by the clock of the proposer. At least 0. */
  readonly age: number;
  readonly type: StepResult['type'];
  /** Right before and after the step. Null: the counter did not exist. */
  readonly before: bigint | null;
  readonly total: bigint | null;
  /** When the window of the value ends, or the one that left no room. */
  readonly ends: number | null;
}

export interface Keys {
  /** In the order in which they were taken. */
  readonly kept: readonly KeptAnswer[];
  /** The latest birth of a key that was forgotten: milliseconds since 1970. */
  readonly horizon: number;
  /** Of `kept`, once encoded. */
  readonly bytes: number;
}

export const NO_KEYS: Keys = { kept: [], horizon: 0, bytes: 0 };

/** What a state says to a keyed step that it has not to count. */
export type KeyVerdict =
  /** It was taken. This is what became of it. */
  | { readonly type: 'answered'; readonly answer: KeptAnswer }
  /** The key was used for another step with this number. */
  | { readonly type: 'other content' }
  /** A later number was taken. Whether this one was is not known any more. */
  | { readonly type: 'superseded' }
  /** So old that it may have been taken and forgotten. */
  | { readonly type: 'too old' }
  /** It was not taken, because the state has no room for another key now. A repeat may be taken. */
  | { readonly type: 'no room' };

/** Null: the step is not counted, and may be. */
export function verdictOn({ kept, horizon }: Keys, { id, number, digest }: KeyUse): KeyVerdict | null {
  const last = kept.find((one) => one.id === id);
  if (last === undefined) return birthOf(id) > horizon ? null : { type: 'too old' };
  if (number > last.number) return null;
  if (number < last.number) return { type: 'superseded' };
  return digest === last.digest ? { type: 'answered', answer: last } : { type: 'other content' };
}

/** Takes a step for which there is no verdict. Returns null if there is no `room` for its answer now. */
export function takeKeyed(
  keys: Keys,
  given: Value,
  { id, number, digest, step }: KeyedStep,
  time: number,
  room = KEYS_BYTES,
): { readonly keys: Keys; readonly value: Value; readonly isCounted: boolean } | null {
  const result = take(given, step, time);
  const { type, value } = result;
  const ends = type === 'counted' ? (value.period?.ends ?? null) : result.retryAt;
  const told = { before: result.before, total: value.exists ? value.total : null };
  const { before, total } = type === 'too large' ? { before: TOO_LARGE, total: TOO_LARGE } : told;
  const answer = { id, number, digest, age: Math.max(0, time - birthOf(id)), type, before, total, ends };
  const bytes = bytesOf(answer);
  const last = keys.kept.find((one) => one.id === id);
  const others = last === undefined ? keys : without(keys, last);
  const roomy = withRoom(others, room - bytes, time);
  if (roomy === null) return null;
  const kept = [...roomy.kept, answer];
  return {
    keys: { kept, horizon: roomy.horizon, bytes: roomy.bytes + bytes },
    value,
    isCounted: type === 'counted',
  };
}

/** The bytes for keys in a state with these totals. Only plain increments make totals long enough to matter. */
export function roomBeside(totals: readonly bigint[]): number {
  let room = KEYS_BYTES;
  for (const total of totals) if (total >= TOO_LARGE) room -= sizeOf(total);
  return Math.max(MIN_KEYS_BYTES, room);
}

/** Forgets the oldest keys, even young ones, until the others fit. A repeat with a forgotten key is refused. */
export function fitted(keys: Keys, room: number): Keys {
  return withRoom(keys, room, Infinity) ?? keys;
}

/** Forgets old keys until the others take at most `most` bytes. Returns null if too few are old. */
function withRoom(keys: Keys, most: number, now: number): Keys | null {
  if (keys.bytes <= most) return keys;
  const old = keys.kept.filter(({ id, age }) => {
    // A last use far ahead of `now` was noted by a wrong clock.
    return Math.abs(now - birthOf(id) - age) > KEY_LIVES_MS && birthOf(id) < now - KEY_LIVES_MS;
  });
  if (old.length === 0) return null;
  const oldest = old.reduce((first, one) => (birthOf(one.id) < birthOf(first.id) ? one : first));
  const horizon = Math.max(keys.horizon, birthOf(oldest.id));
  return withRoom({ ...without(keys, oldest), horizon }, most, now);
}

function without(keys: Keys, answer: KeptAnswer): Keys {
  return {
    kept: keys.kept.filter((one) => one !== answer),
    horizon: keys.horizon,
    bytes: keys.bytes - bytesOf(answer),
  };
}

/** Exactly as many as codec/steps.ts writes. */
export function bytesOf({ number, digest, age, before, total, ends }: KeptAnswer): number {
  const totals =
    (total === null ? 0 : sizeOf(total)) + (before === null ? 0 : sizeOf((total ?? 0n) - before));
  const times = lengthOf(age) + (ends === null ? 0 : lengthOf(ends));
  return 17 + lengthOf(number) + lengthOf(digest) + totals + times;
}

const SMALL_INTEGERS = 2n ** 52n;

function sizeOf(integer: bigint): number {
  if (integer >= 0n && integer < SMALL_INTEGERS) return lengthOf(2 * Number(integer));
  // A sign takes one character here, and one byte there.
  const bytes = Math.ceil((integer.toString(16).length + (integer < 0n ? 1 : 0)) / 2);
  return lengthOf(2 * bytes + 1) + bytes;
}

/** Bytes of a natural number, seven bits each. */
function lengthOf(natural: number): number {
  let length = 1;
  for (let rest = natural; rest >= 0x80; rest /= 0x80) length += 1;
  return length;
}

/** What became of the step, as far as it is kept: without the windows of its limits. */
export function resultKept({ id, age, type, before, total, ends }: KeptAnswer): StepResult {
  const period = ends === null ? null : { from: birthOf(id) + age, ends };
  const value = { total: total ?? 0n, exists: total !== null, period, spent: [] };
  return type === 'counted'
    ? { type, before, value, applied: value.total - (before ?? 0n) }
    : { type, before, value, retryAt: ends };
}

/** The first 48 bits of a UUIDv7: milliseconds since 1970. */
export function birthOf(id: string): number {
  let birth = 0;
  for (let at = 0; at < 6; at += 1) birth = birth * 256 + id.charCodeAt(at);
  return birth;
}
