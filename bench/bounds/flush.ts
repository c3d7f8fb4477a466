import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Origins } from '../../src/counter/state.ts';
import { openLmdbStore } from '../../src/store/lmdb-store.ts';
import type { Worker } from '../load/measured.ts';
import { requireDisk, withResource } from '../resources.ts';

/** The baseline for one disk flush: a node's store writes a single vote. */
export async function withFlush<T>(durability: 'disk' | 'process', use: (flush: Worker) => Promise<T>) {
  if (durability === 'disk') requireDisk();
  const directory = await mkdtemp(join(tmpdir(), 'flush-'));
  const close = async (store: Awaited<ReturnType<typeof openLmdbStore>>) => {
    await store.close();
    await rm(directory, { recursive: true });
  };
  return withResource(openLmdbStore({ directory, durability }), close, (store) => {
    const ballot = { round: 1, node: '10.0.0.1' };
    let slot = 0;
    const flush = () =>
      new Promise<void>((resolve, reject) => {
        slot += 1;
        const state = { total: BigInt(slot), origins: new Origins() };
        const register = { promise: ballot, vote: { ballot, slot, state }, chosen: null };
        const counters = [{ counter: 'flush', register, change: 0, previousChange: 0 }];
        const done = (error: Error | null) => (error === null ? resolve() : reject(error));
        store.write({ counters, allPending: [], membership: null }, done);
      });
    return use(flush);
  });
}
