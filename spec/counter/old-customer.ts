/** Customers with enough closed periods for some to be sealed. */

import { EMPTY_LEDGER } from '../../src/counter/accounts/ledger.ts';
import type { Meter } from '../../src/counter/limits/meters.ts';
import { NOTHING, type Value } from '../../src/counter/value.ts';

export const DAY = 86_400_000;

/** A value with `days` closed days before the one of `now`. Each has used as much as its position, starting at 1. */
export function withClosedDays(days: number, now: number, history = 31, ledger = EMPTY_LEDGER): Value {
  const meters = Array.from({ length: days }, (_, at): Meter => {
    const from = now - (now % DAY) - (days - at) * DAY;
    return {
      ...{ type: 'calendar', id: 'day/1/UTC', from, ends: from + DAY, used: BigInt(at + 1) },
      ...{ count: 0n, overflow: 0n, tag: 0, history: { periods: history, status: 'ended' }, ledger },
    };
  });
  return { ...NOTHING, exists: true, meters };
}
