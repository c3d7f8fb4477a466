/**
 * Old periods stay encoded in a state, so that a write doesn't decode, walk and encode them (docs/internals/state-machine.md,
 * "Sealed periods"). This is only an encoding: a state means the same as its `unsealed` form.
 */
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { unlessMalformed } from '../entries/entry.ts';
import { heldIn } from '../holds/hold-groups.ts';
import { droppedAt, finalAt, forgottenAt, isClosedPeriod, type Meter } from '../limits/meters.ts';
import { decodeValue, encodeMetadata, NOTHING, type Value } from '../value.ts';

export interface SealedPeriods {
  /** When the first of them is dropped, as Unix time in milliseconds. */
  readonly dueAt: number;
  /** A Latin-1 string. */
  readonly encoded: string;
}

/** A value whose `meters` may lack some closed periods. Admission doesn't need them, but reports and backups do. */
export interface SealedValue extends Value {
  readonly sealed?: SealedPeriods | undefined;
}

/** The value with all its periods in `meters`. */
export function unsealed<V extends SealedValue>(value: V): V {
  if (value.sealed === undefined) return value;
  const periods = unlessMalformed(decodePeriods, value.sealed.encoded) ?? [];
  return { ...value, meters: [...periods, ...value.meters], sealed: undefined };
}

function decodePeriods(encoded: string): readonly Meter[] {
  return decodeValue(ByteReader.ofLatin1(encoded), 0n).meters.filter(hasEnded);
}

function hasEnded({ history }: Meter): boolean {
  return history?.status === 'ended';
}

const writer = new ByteWriter();

/** Seals each period of an unsealed value that has no hold, and for which a later one stands in. */
export function withOldPeriodsSealed<V extends SealedValue>(value: V): V {
  const { meters, holds } = value;
  if (meters.length < 2 || !meters.some(hasEnded)) return value;
  const ended = meters.filter(hasEnded);
  const old = new Set(
    ended.filter((one) => heldIn(holds, one.tag) === 0n && ended.findLast((later) => standsIn(later, one))),
  );
  if (old.size === 0) return value;
  encodeMetadata(writer.begin(), { ...NOTHING, meters: [...old] });
  const sealed = { dueAt: Math.min(...[...old].map(droppedAt)), encoded: writer.toString() };
  return { ...value, meters: meters.filter((one) => !old.has(one)), sealed };
}

/** From the end of `later` on, `one` is final and blocks no period. `later` also outlives it, and gets a longer `history` whenever it does. */
function standsIn(later: Meter, one: Meter): boolean {
  return (
    later.id === one.id &&
    later.history?.periods === one.history?.periods &&
    later.ends >= Math.max(finalAt(one), forgottenAt(one))
  );
}

/** Whether a command that turned `before` into `after` at `now` would have done the same with the sealed periods, and left them alone. */
export function ignoresSealed(before: SealedValue, after: Value, now: number): boolean {
  if (now >= (before.sealed?.dueAt ?? Infinity)) return false;
  let closed = 0;
  for (const one of before.meters) {
    if (!isClosedPeriod(one)) continue;
    if (!after.meters.includes(one) || (hasEnded(one) && now < one.ends)) return false;
    closed += 1;
  }
  for (const one of after.meters) if (isClosedPeriod(one)) closed -= 1;
  return closed === 0;
}
