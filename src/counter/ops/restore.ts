import type { Kind } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';
import { decodeValue, encodeMetadata, hasTimes, type Value } from '../value.ts';

/** Restores a whole value from a backup. Without `overwrite`, it is rejected if the counter exists or has holds. */
export interface Restore {
  readonly type: 'restore';
  readonly value: Value;
  readonly overwrite: boolean;
}

export const restore: Kind<Restore> = {
  code: 5,
  right: 'admin',
  isWrite: () => true,
  bounds: () => null,
  withPolicyExpiry: (operation) => operation,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  whenBlocked: () => null,
  inScript: () => null,
  freesSpace: false,
  assigns: null,
  optimistic: null,
  apply: (current, { value, overwrite }) =>
    (current.exists || current.holds !== null) && !overwrite
      ? rejected('not met', current)
      : succeeded(current, value),
  setsExpiry: ({ value }) => hasTimes(value),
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
