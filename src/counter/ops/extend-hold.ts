import { MAX_HOLD_OVERRUN_MS, MAX_HOLD_TTL_MS } from '../../base/limits.ts';
import { expiryOf, groupFor, moved } from '../holds/hold-groups.ts';
import { groupOf, noHold, reported, reservationOf } from '../holds/holds.ts';
import type { EntryKind } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';
import { valueWith } from '../value.ts';

/** Moves the expiry of a live hold to `ttl` milliseconds from now, if that is later. */
export interface ExtendHold {
  readonly type: 'extend-hold';
  readonly ttl: number;
}

export const extendHold: EntryKind<ExtendHold> = {
  code: 10,
  right: 'add',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  mayCreateEntry: false,
  ignoresMaxKeys: false,
  endsHold: false,
  isUrgent: true,
  holdMetric: 'extend',
  apply(value, { ttl }, { now, key, content: hold, tag }) {
    if (hold?.type !== 'hold') return noHold(value, hold);
    const current = groupOf(value, hold);
    if (current === null) return { result: reported(rejected('hold ended', value), hold) };
    const ends = expiryOf(now, ttl);
    if (ends <= hold.ends) return { result: reported(succeeded(value, value), hold) };
    const delaysInvoice = value.meters.some(
      (one) =>
        one.history !== undefined && hold.meters.includes(one.tag) && ends > one.ends + MAX_HOLD_OVERRUN_MS,
    );
    if (delaysInvoice) return { result: reported(rejected('hold too long', value), hold) };
    const group = groupFor(value.holds, ends, tag);
    if (group === null) return { result: reported(rejected('too many holds', value), hold) };
    // The hold joins its new group first. Without any group, the generation would be forgotten.
    const reservation = reservationOf(value, hold);
    const holds = moved(moved(value.holds, group, reservation, 1), current, reservation, -1);
    const after = valueWith(value.total, value.exists, value.ttl, value.meters, holds, value.account);
    const extended = { ...hold, ends, group: group.tag };
    return {
      result: reported(succeeded(value, after), extended),
      write: extended,
      keepUntil: ends + key.retention,
    };
  },
  encode: (to, { ttl }) => to.natural(ttl),
  decode: (from) => ({ type: 'extend-hold', ttl: from.choice(MAX_HOLD_TTL_MS + 1, 'hold TTL') }),
};
