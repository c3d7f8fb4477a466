import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zero } from '../../src/counter/register/state.ts';
import { counterVote } from '../../src/counter/register/vote.ts';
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
    const ballot = { epoch: 1, term: 1, round: 0, node: '10.0.0.1' };
    let slot = 0;
    const flush = () =>
      new Promise<void>((resolve, reject) => {
        slot += 1;
        const state = { ...zero, total: BigInt(slot), exists: true };
        const register = { promise: ballot, vote: counterVote(ballot, slot, state), chosen: null };
        const counters = [{ counter: 'flush', register }];
        const done = (error: Error | null) => (error === null ? resolve() : reject(error));
        store.write({ counters, allPending: [], shared: null, membership: null }, done);
      });
    return use(flush);
  });
}
