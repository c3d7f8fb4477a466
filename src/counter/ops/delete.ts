import { type Kind, scriptEffect } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';
import { type Condition, decodeConditions, encodeConditions, meets, NOTHING } from '../value.ts';

/** Deletes the counter, along with its TTL, its meters and its holds. It succeeds even if the counter doesn't exist. */
export interface Delete {
  readonly type: 'delete';
  /** Omitted if there are no conditions. */
  readonly only?: readonly Condition[];
}

export const DELETE: Delete = { type: 'delete' };

export const remove: Kind<Delete> = {
  code: 3,
  right: 'add',
  isWrite: () => true,
  bounds: () => null,
  withPolicyExpiry: (operation) => operation,
  underPolicy: () => 'needs assign',
  identity: (operation) => operation,
  whenBlocked: ({ only = [] }) => (only.length > 0 ? 'rejects' : null),
  inScript: () => scriptEffect('deleted', null),
  freesSpace: true,
  assigns: null,
  optimistic: null,
  apply: (value, { only = [] }) =>
    meets(value, only, null) ? succeeded(value, NOTHING) : rejected('not met', value),
  setsExpiry: () => false,
  encode: (to, { only = [] }) => encodeConditions(to, only),
  decode(from) {
    const only = decodeConditions(from);
    return only.length === 0 ? DELETE : { type: 'delete', only };
  },
};
