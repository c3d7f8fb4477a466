/**
 * Old periods stay encoded, so that a write doesn't decode, walk and encode them (docs/internals/state-machine.md, "Sealed periods").
 * This is only an encoding: a state means the same as its `unsealed` form. history-entry.ts moves those bytes out of the state.
 */
import { assert } from '../../base/assert.ts';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { unlessMalformed } from '../entries/entry.ts';
import { refersTo } from '../holds/hold-groups.ts';
import { droppedAt, finalAt, forgottenAt, isClosedPeriod, type Meter } from '../limits/meters.ts';
import { decodeValue, encodeMetadata, NOTHING, type Value } from '../value.ts';

/** Sealed periods that the state has itself: as 2.0 stored them, or after its history entry was loaded. */
export interface InlinePeriods {
  /** When the first of them is dropped, as Unix time in milliseconds. */
  readonly dueAt: number;
  /** A Latin-1 string. */
  readonly encoded: string;
}

/** Sealed periods that are in the counter's history entry. */
export interface HistoryReference extends Pick<InlinePeriods, 'dueAt'> {
  /** The entry repeats it. It rises with each change of the entry. */
  readonly version: number;
  /** The entry's expiry, as Unix time in milliseconds. The state has ended by then, with all of its periods. */
  readonly expiresAt: number;
}

export type SealedPeriods = InlinePeriods | HistoryReference;

export function isReference(sealed: SealedPeriods | undefined): sealed is HistoryReference {
  return sealed !== undefined && 'version' in sealed;
}

/** A value whose `meters` may lack some closed periods. Admission doesn't need them, but reports and backups do. */
export interface SealedValue extends Value {
  readonly sealed?: SealedPeriods | undefined;
}

/** The value with all its periods in `meters`. If it refers to a history entry, call `withHistoryLoaded` first. */
export function unsealed<V extends SealedValue>(value: V): V {
  if (value.sealed === undefined) return value;
  assert(!isReference(value.sealed), 'a history entry is loaded before its periods are used');
  const periods = unlessMalformed(decodePeriods, value.sealed.encoded) ?? [];
  return { ...value, meters: [...periods, ...value.meters], sealed: undefined };
}

/** For callers that need no old periods. The latest ones stay, and stand in for the others in everything but usage history. */
export function withoutSealedPeriods<V extends SealedValue>(value: V): V {
  return value.sealed === undefined ? value : { ...value, sealed: undefined };
}

/** Throws a MalformedError. */
export function decodePeriods(encoded: string): readonly Meter[] {
  return decodeValue(ByteReader.ofLatin1(encoded), 0n).meters.filter(hasEnded);
}

function hasEnded({ history }: Meter): boolean {
  return history?.status === 'ended';
}

/** False if `sealOldPeriods` has nothing to consider. */
export function hasOldPeriods({ meters }: Value): boolean {
  return meters.length >= 2 && meters.some(hasEnded);
}

const writer = new ByteWriter();

/**
 * Seals each period of an unsealed value that has no hold, and for which a later one stands in. Those that don't fit in `maxBytes`
 * stay in `meters`.
 */
export function sealOldPeriods(
  { meters, holds }: Value,
  maxBytes: number,
): { readonly meters: readonly Meter[]; readonly sealed: InlinePeriods | undefined } {
  const ended = meters.filter(hasEnded);
  const { periods, encoded } = fitting(
    ended.filter((one) => !refersTo(holds, one.tag) && ended.findLast((later) => standsIn(later, one))),
    maxBytes,
  );
  if (periods.length === 0) return { meters, sealed: undefined };
  const old = new Set(periods);
  return {
    meters: meters.filter((one) => !old.has(one)),
    sealed: { dueAt: Math.min(...periods.map(droppedAt)), encoded },
  };
}

/** The longest prefix of `all` whose encoding fits in `maxBytes`. */
function fitting(all: readonly Meter[], maxBytes: number): { periods: readonly Meter[]; encoded: string } {
  let best = { periods: NOTHING.meters, encoded: '' };
  // This is a binary search that begins at the end, because nearly always all of them fit.
  for (let tooMany = all.length + 1, count = all.length; count > best.periods.length;) {
    const periods = all.slice(0, count);
    encodeMetadata(writer.begin(), { ...NOTHING, meters: periods });
    if (writer.length <= maxBytes) best = { periods, encoded: writer.toString() };
    else tooMany = count;
    count = (best.periods.length + tooMany) >> 1;
  }
  return best;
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
