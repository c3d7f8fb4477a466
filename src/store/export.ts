import { compareNames } from '../counter/name-order.ts';
import { EMPTY_REGISTER } from '../paxos/message.ts';
import { type Database, NODE } from './database.ts';
import { type Damaged, openReadOnly } from './reading.ts';
import { type Stored, valuesAlone } from './stored-page.ts';

/** Counters in one page. */
const PAGE = 4_096;

/**
 * The values in a data directory that no node uses, in byte order of their names, without damaged ones. `size`: about
 * how many there are.
 */
export async function* storedValues(directory: string, damaged: Damaged) {
  const { manifest, database, close } = await openReadOnly(directory, damaged);
  try {
    const self = database.meta.read(NODE)?.membership?.self ?? manifest.identification.identity;
    let page = new Map<string, Stored>();
    const flush = () => {
      const values = valuesAlone(page, self, { now: Date.now(), isSet: false });
      page = new Map();
      return { values, size: database.registers.size() };
    };
    for (const [counter, stored] of storedCounters(database, damaged)) {
      page.set(counter, stored);
      if (page.size === PAGE) yield flush();
    }
    yield flush();
  } finally {
    await close();
  }
}

/** Merges two tables by name, because a counter with pending increments may have no register yet. */
function* storedCounters({ registers, allPending }: Database, damaged: Damaged): Generator<[string, Stored]> {
  const pendings = allPending.intact(damaged);
  let next = pendings.next().value;
  for (const [counter, { register }] of registers.intact(damaged)) {
    let pending: Stored['pending'] = null;
    for (; next !== undefined && compareNames(next[0], counter) <= 0; next = pendings.next().value) {
      if (next[0] === counter) [, pending] = next;
      else yield [next[0], { register: EMPTY_REGISTER, pending: next[1] }];
    }
    yield [counter, { register, pending }];
  }
  for (; next !== undefined; next = pendings.next().value)
    yield [next[0], { register: EMPTY_REGISTER, pending: next[1] }];
}
