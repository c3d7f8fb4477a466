import {
  type LmdbStoreOptions,
  openLmdbStore,
  type ScrubbedStore,
} from '../../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { storeClock } from './store-clock.ts';

/** Opens a real store of counters, whose behavior doesn't depend on the speed of the machine. */
export function openTestStore(options: Omit<LmdbStoreOptions, 'machine'>): Promise<ScrubbedStore> {
  return openLmdbStore({ machine: COUNTER_MACHINE, clock: storeClock(), ...options });
}
