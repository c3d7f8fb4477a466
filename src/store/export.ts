import { type Stored, valuesAlone } from '../runtime/stored-page.ts';
import { NODE } from './database.ts';
import type { Damaged } from './reading.ts';
import { openToRead } from './reading.ts';

/** Counters in one page. */
const PAGE = 4_096;
const NO_REGISTER = { promise: null, vote: null, chosen: null };

/** The values in a data directory that no node uses, without damaged ones. `size`: about how many there are. */
export async function* storedValues(directory: string, damaged: Damaged) {
  const { manifest, database, close } = await openToRead(directory, damaged);
  try {
    const { registers, allPending, meta } = database;
    const self = meta.read(NODE)?.membership?.self ?? manifest.identification.identity;
    const left = new Map(allPending.intact(damaged));
    let page = new Map<string, Stored>();
    const told = () => {
      const values = valuesAlone(page, self, Date.now());
      page = new Map();
      return { values, size: registers.size() };
    };
    for (const [counter, { register }] of registers.intact(damaged)) {
      page.set(counter, { register, pending: left.get(counter) ?? null });
      left.delete(counter);
      if (page.size === PAGE) yield told();
    }
    for (const [counter, pending] of left) page.set(counter, { register: NO_REGISTER, pending });
    yield told();
  } finally {
    await close();
  }
}
