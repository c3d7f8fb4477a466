/**
 * What a counter's value knows about its holds: only totals, grouped by expiry (docs/internals/state-machine.md, "Holds"). Each hold's
 * details are in its entry. A hold is live exactly as long as the value contains its group.
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import { appended, removed, replaced } from '../../base/immutable.ts';
import { MAX_EXPIRING_GROUPS, MAX_STORED_METERS, MAX_TIME_MS, MIN_RETENTION_MS } from '../../base/limits.ts';

/** The groups of a counter. This leaves room for the groups of unfinished holds, of which there are normally at most two. */
export const MAX_HOLD_GROUPS = MAX_EXPIRING_GROUPS + 8;

export interface HoldGroup {
  /** Identifies the group. Its expiry can't, because a clock that is behind may create it again. */
  readonly tag: number;
  /** Unix time in milliseconds. */
  readonly ends: number;
  /** The number of holds. */
  readonly count: number;
  /** The totals of the positive and of the negative holds that were placed in the current generation. */
  readonly up: bigint;
  readonly down: bigint;
  /** The amounts that are held in the counter's meters. */
  readonly metered: readonly Metered[];
}

/** How a hold uses the meter with this tag. */
interface Share {
  readonly tag: number;
  /** A prepaid amount is already part of a bucket's debt. Any other is only reserved, and is charged by its commit. */
  readonly isPrepaid: boolean;
}

function isSameShare(a: Share, b: Share): boolean {
  return a.tag === b.tag && a.isPrepaid === b.isPrepaid;
}

interface Metered extends Share {
  readonly amount: bigint;
}

export interface Holds {
  /** Increases when the counter's TTL ends. A hold from an earlier generation no longer affects the total. */
  readonly generation: number;
  /** At least one, in order of expiry. */
  readonly groups: readonly HoldGroup[];
}

/** Null stands for no holds. */
export function holdsOf(generation: number, groups: readonly HoldGroup[]): Holds | null {
  return groups.length === 0 ? null : { generation, groups };
}

/** The total of the positive holds, or of the negative ones. */
export function held(holds: Holds | null, direction: 'up' | 'down'): bigint {
  let total = 0n;
  if (holds !== null) for (const group of holds.groups) total += group[direction];
  return total;
}

/** The amount that holds reserve in the meter with this tag, on top of its usage. */
export function heldIn(holds: Holds | null, tag: number): bigint {
  return holds === null || tag === 0 ? 0n : totalOf(holds.groups, { tag, isPrepaid: false });
}

/** The tokens that holds have taken from the bucket with this tag. */
export function prepaidIn(holds: Pick<Holds, 'groups'> | null, tag: number): bigint {
  return holds === null || tag === 0 ? 0n : totalOf(holds.groups, { tag, isPrepaid: true });
}

/** Whether a group has any share in the meter with this tag. The holds can't be encoded without that meter. */
export function refersTo(holds: Holds | null, tag: number): boolean {
  return holds?.groups.some(({ metered }) => metered.some((one) => one.tag === tag)) ?? false;
}

function totalOf(groups: readonly HoldGroup[], share: Share): bigint {
  let total = 0n;
  for (const { metered } of groups)
    for (const one of metered) if (isSameShare(one, share)) total += one.amount;
  return total;
}

/** Drops the groups that have expired. */
export function holdsAt(holds: Holds | null, now: number): Holds | null {
  if (holds === null || now < (holds.groups[0] as HoldGroup).ends) return holds;
  return holdsOf(
    holds.generation,
    holds.groups.filter(({ ends }) => now < ends),
  );
}

/** Forgets the amounts in all meters other than these. A hold neither uses nor returns capacity in later windows. */
export function heldOnlyIn(holds: Holds | null, meters: readonly { readonly tag: number }[]): Holds | null {
  if (holds === null) return null;
  const isOpen = (one: Metered) => meters.some(({ tag }) => tag === one.tag);
  const groups = holds.groups.map((group) => ({ ...group, metered: group.metered.filter(isOpen) }));
  return { generation: holds.generation, groups };
}

/** The holds after the counter's TTL has ended. They stay live, but no longer affect its total. */
export function nextGeneration(holds: Holds | null): Holds | null {
  if (holds === null) return null;
  const groups = holds.groups.map((group) => ({ ...group, up: 0n, down: 0n }));
  return { generation: holds.generation + 1, groups };
}

/** The groups of unfinished holds expire after this time, which no clock reaches. */
const NEVER = MAX_TIME_MS / 2;

/**
 * The `ends` of an unfinished hold that is placed at `time`. Each minute has its own group, so the group is gone before any
 * outcome of its holds is purged. That is how a node that missed an outcome recognizes its row as obsolete.
 */
export function unfinishedExpiry(time: number): number {
  return NEVER + Math.floor(time / (MIN_RETENTION_MS / 2));
}

export function isUnfinishedGroup({ ends }: HoldGroup): boolean {
  return ends >= NEVER;
}

/**
 * Merges the groups into at most two: one of unfinished holds, and one of all others. That is all that a response needs, or
 * an operation that doesn't touch a hold.
 */
export function summarized(holds: Holds | null): Holds | null {
  if (holds === null || holds.groups.length === 1) return holds;
  const { generation, groups } = holds;
  const at = groups.findIndex(isUnfinishedGroup);
  const parts = at <= 0 ? [groups] : [groups.slice(0, at), groups.slice(at)];
  return { generation, groups: parts.map((part, tag) => mergedGroup({ generation, groups: part }, tag)) };
}

function mergedGroup(holds: Holds, tag: number): HoldGroup {
  const { groups } = holds;
  let count = 0;
  const shares: Share[] = [];
  for (const group of groups) {
    count += group.count;
    for (const one of group.metered) if (!shares.some((share) => isSameShare(one, share))) shares.push(one);
  }
  const { ends } = groups.at(-1) as HoldGroup;
  const metered = shares.map((share) => ({ ...share, amount: totalOf(groups, share) }));
  return { tag, ends, count, up: held(holds, 'up'), down: held(holds, 'down'), metered };
}

/**
 * Rounds the expiry up to a grid of 1, 2, 4, … seconds: the largest that is at most an eighth of the TTL. Holds then
 * share at most 17 groups if they have the same TTL, and MAX_EXPIRING_GROUPS otherwise.
 */
export function expiryOf(now: number, ttl: number): number {
  let grid = 1_000;
  while (2 * grid <= ttl / 8) grid *= 2;
  return Math.ceil((now + ttl) / grid) * grid;
}

/** The group that expires at `ends`, or a new one with this tag. Null if a clock has gone back and there are too many. */
export function groupFor(holds: Holds | null, ends: number, tag: number): HoldGroup | null {
  const groups = holds?.groups ?? [];
  const found = groups.find((group) => group.ends === ends);
  if (found !== undefined) return found;
  const max = ends >= NEVER ? MAX_HOLD_GROUPS : MAX_EXPIRING_GROUPS + groups.filter(isUnfinishedGroup).length;
  if (groups.length >= Math.min(max, MAX_HOLD_GROUPS)) return null;
  return { tag, ends, count: 0, up: 0n, down: 0n, metered: [] };
}

/** What one hold reserves at present. */
export interface Reservation {
  readonly amount: bigint;
  /** Whether it is from the current generation. */
  readonly affectsTotal: boolean;
  /** Its meters that are still open. */
  readonly meters: readonly Share[];
}

/** Adds a hold to `group` (1) or removes it (-1). The group is inserted or dropped as needed. */
export function moved(holds: Holds | null, group: HoldGroup, hold: Reservation, sign: 1 | -1): Holds | null {
  const amount = sign === 1 ? hold.amount : -hold.amount;
  let { up, down, metered } = group;
  if (hold.affectsTotal && hold.amount > 0n) up += amount;
  else if (hold.affectsTotal) down += amount;
  for (const share of hold.meters) metered = withAmount(metered, share, amount);
  // An edited backup can have a hold that reserves more than its group does. Releasing it must not create capacity.
  if (up < 0n) up = 0n;
  if (down > 0n) down = 0n;
  const next = { tag: group.tag, ends: group.ends, count: group.count + sign, up, down, metered };
  return holdsOf(holds?.generation ?? 0, withGroup(holds?.groups ?? [], next));
}

/** Adds `amount` to a share, which moves to the end, or is dropped if nothing is left of it. */
function withAmount(metered: readonly Metered[], share: Share, amount: bigint): readonly Metered[] {
  const before = metered.find((one) => isSameShare(one, share));
  const sum = (before?.amount ?? 0n) + amount;
  const others = before === undefined ? metered : metered.filter((one) => !isSameShare(one, share));
  return sum > 0n ? appended(others, { tag: share.tag, isPrepaid: share.isPrepaid, amount: sum }) : others;
}

/** Inserts `group`, or replaces the one with its expiry. An empty group is dropped. */
function withGroup(groups: readonly HoldGroup[], group: HoldGroup): readonly HoldGroup[] {
  const at = groups.findIndex(({ ends }) => ends >= group.ends);
  if (at >= 0 && groups[at]?.ends === group.ends)
    return group.count === 0 ? removed(groups, at) : replaced(groups, at, group);
  if (group.count === 0) return groups;
  return at < 0 ? appended(groups, group) : groups.toSpliced(at, 0, group);
}

/** Like `moved`, for an amount of a hold that stays in the group with this tag. */
export function adjusted(holds: Holds, tag: number, part: Reservation, sign: 1 | -1): Holds {
  const group = holds.groups.find((one) => one.tag === tag) as HoldGroup;
  return moved(holds, { ...group, count: group.count - sign }, part, sign) as Holds;
}

type Tagged = readonly { readonly tag: number }[];

/** Added to a meter's position for a prepaid amount. Each further run of PREPAID positions skips such a range. */
const PREPAID = 64;

/** A group refers to a meter by its position in `meters`, which is shorter than its tag. */
export function encodeHolds(to: ByteWriter, { generation, groups }: Holds, meters: Tagged): void {
  to.natural(generation);
  to.natural(groups.length - 1);
  let previous = 0;
  for (const { tag, ends, count, up, down, metered } of groups) {
    to.natural(tag);
    to.natural(ends - previous);
    previous = ends;
    to.natural(count);
    to.integer(up);
    to.integer(-down);
    to.natural(metered.length);
    for (const one of metered) {
      const at = meters.findIndex((meter) => meter.tag === one.tag);
      to.natural(at + at - (at % PREPAID) + (one.isPrepaid ? PREPAID : 0));
      to.integer(one.amount);
    }
  }
}

export function decodeHolds(from: ByteReader, meters: Tagged): Holds {
  const generation = from.natural('hold generation');
  const groups = new Array<HoldGroup>(1 + from.choice(MAX_HOLD_GROUPS, 'hold groups'));
  let ends = 0;
  for (let at = 0; at < groups.length; at += 1) {
    const tag = from.natural('group tag');
    const gap = from.choice(MAX_TIME_MS - ends, 'group expiry');
    if (gap === 0) throw new MalformedError('group expiry', 'a time after the previous one', ends);
    ends += gap;
    const count = from.natural('holds in a group');
    if (count === 0) throw new MalformedError('holds in a group', 'at least 1', count);
    const up = from.integer('held amount');
    const down = -from.integer('held amount');
    groups[at] = { tag, ends, count, up, down, metered: decodeMetered(from, meters) };
  }
  return { generation, groups };
}

function decodeMetered(from: ByteReader, meters: Tagged): Metered[] {
  const metered = new Array<Metered>(from.choice(2 * MAX_STORED_METERS + 1, 'meters of a group'));
  for (let at = 0; at < metered.length; at += 1) {
    const position = from.choice(2 * MAX_STORED_METERS, 'meter of a group');
    const tag = meters[(position % PREPAID) + PREPAID * Math.floor(position / (2 * PREPAID))]?.tag ?? 0;
    if (tag === 0) throw new MalformedError('meter of a group', 'a tag', null);
    metered[at] = { tag, isPrepaid: (position & PREPAID) !== 0, amount: from.integer('held amount') };
  }
  return metered;
}
