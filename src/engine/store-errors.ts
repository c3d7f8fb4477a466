import type { Store } from './ports.ts';

/** The store could not be read: a record or the disk is damaged. */
export class UnreadableStore extends Error {
  override readonly name = 'UnreadableStore';
}

/** Wraps `store` so that its read errors become `UnreadableStore`. */
export function readable(store: Store): Store {
  const read = <T>(access: () => T): T => {
    try {
      return access();
    } catch (cause) {
      throw new UnreadableStore('the store cannot be read', { cause });
    }
  };
  return {
    identity: store.identity,
    incarnation: store.incarnation,
    membership: store.membership,
    lastChange: () => store.lastChange(),
    holdsCounters: () => read(() => store.holdsCounters()),
    names: (after, limit) => read(() => store.names(after, limit)),
    registers: (after, limit, prefix) => read(() => store.registers(after, limit, prefix)),
    votes: (after, limit) => read(() => store.votes(after, limit)),
    size: () => read(() => store.size()),
    load: (counter) => read(() => store.load(counter)),
    chosen: (counter) => read(() => store.chosen(counter)),
    changes: (since, limit) => read(() => store.changes(since, limit)),
    allPending: (after, limit) => read(() => store.allPending(after, limit)),
    write: (write, done) => store.write(write, done),
    close: () => store.close(),
  };
}
