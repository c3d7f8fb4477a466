import { type Kind, succeeded } from '../kind.ts';
import { NOTHING } from '../value.ts';

/** Deletes the counter, along with its TTL and rate limit windows. It succeeds even if the counter doesn't exist. */
export const DELETE = { type: 'delete' } as const;

export const remove: Kind<typeof DELETE> = {
  code: 3,
  right: 'add',
  apply: (value) => succeeded(value, NOTHING),
  setsExpiry: () => false,
  encode() {},
  decode: () => DELETE,
};
