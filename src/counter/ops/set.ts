import { type Kind, rejected, succeeded } from '../kind.ts';
import {
  type Condition,
  decodeConditions,
  decodeExpiry,
  type Expiry,
  encodeConditions,
  encodeExpiry,
  meets,
  periodAfter,
  setsTtl,
} from '../value.ts';

/** Replaces the total and clears all rate limit windows. Creates the counter if it doesn't exist. */
export interface SetValue {
  readonly type: 'set';
  readonly total: bigint;
  readonly expiry: Expiry | null;
  readonly only: readonly Condition[];
}

export const set: Kind<SetValue> = {
  code: 1,
  right: 'add',
  apply(value, { total, expiry, only }, now) {
    const period = periodAfter(value.period, expiry, now);
    if (!meets(value, only, period)) return rejected('not met', value);
    return succeeded(value, { total, exists: true, period, spent: [] });
  },
  setsExpiry: ({ expiry }) => setsTtl(expiry),
  encode(to, { total, expiry, only }) {
    to.integer(total);
    encodeExpiry(to, expiry);
    encodeConditions(to, only);
  },
  decode: (from) => ({
    type: 'set',
    total: from.integer('total'),
    expiry: decodeExpiry(from),
    only: decodeConditions(from),
  }),
};
