import { type Kind, rejected, succeeded } from '../kind.ts';
import { decodeValue, encodeMetadata, type Value } from '../value.ts';

/** Restores a whole value from a backup. Without `overwrite`, it is rejected if the counter exists. */
export interface Restore {
  readonly type: 'restore';
  readonly value: Value;
  readonly overwrite: boolean;
}

export const restore: Kind<Restore> = {
  code: 5,
  right: 'admin',
  apply: (current, { value, overwrite }) =>
    current.exists && !overwrite ? rejected('not met', current) : succeeded(current, value),
  setsExpiry: ({ value }) => value.period !== null || value.spent.length > 0,
  encode(to, { value, overwrite }) {
    to.integer(value.total);
    encodeMetadata(to, value);
    to.natural(overwrite ? 1 : 0);
  },
  decode: (from) => ({
    type: 'restore',
    value: decodeValue(from, from.integer('total')),
    overwrite: from.choice(2, 'overwrite flag') === 1,
  }),
};
