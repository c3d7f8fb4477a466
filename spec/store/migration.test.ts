/** Stores that earlier versions have written, and this one opens. */
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Membership } from '../../src/cluster/membership.ts';
import type { Store } from '../../src/runtime/ports.ts';
import { FORMAT_7, testWithFormer, VERSION_0_2_0, VERSION_0_3_0 } from '../former-version.ts';
import { run } from './programs/child.ts';
import { chosen, counterWrite, pending, persist, writeOf } from './samples.ts';
import { recordEverything, watchRecords } from './simulated-disk.ts';
import { temporaryDirectory } from './temporary.ts';

recordEverything();
const { openLmdbStore } = await import('../../src/store/lmdb-store.ts');

const former = [
  { format: 7, commit: FORMAT_7, file: 'quorate.json', peer: { incarnation: 0, boot: '' } },
  { format: 8, commit: VERSION_0_2_0, file: 'quorate.sqlite', peer: { incarnation: 3, boot: 'a process' } },
  { format: 9, commit: VERSION_0_3_0, file: 'quorate.sqlite', peer: { incarnation: 3, boot: 'a process' } },
] as const;

const voters = ['10.0.0.1', '10.0.0.2', '10.0.0.3:7778'];

function membership(peer: { readonly incarnation: number; readonly boot: string }): Membership {
  return {
    self: '10.0.0.2',
    address: '10.0.0.2',
    place: '10.0.0.2',
    cluster: voters,
    configuration: {
      epoch: 1,
      voters: voters.map((address) => ({ address, id: address })),
      leavers: [],
      gone: [],
      before: [],
    },
    stores: Object.fromEntries(voters.map((address) => [address, [address]])),
    moves: {},
    drained: [],
    next: { promise: null, vote: null, chosen: null },
    cursor: null,
    peers: { '10.0.0.1': { identity: 'a store', ...peer, since: 5 } },
    hasLeft: false,
  };
}

/** See programs/write-former.ts. */
function expectContent(t: ExecutionContext, store: Store, expected: Membership): void {
  const counters = Array.from({ length: 50 }, (_, at) => ({ counter: `c${at}`, slot: at < 2 ? 5 : 4, at }));
  const byName = counters.toSorted((a, b) => (a.counter < b.counter ? -1 : 1));
  const registers = byName.map(({ counter, slot }) => ({ counter, register: chosen(slot) }));
  t.deepEqual(store.registers(null, 100), registers);
  const changes = counters.map(({ counter, slot, at }) => ({ number: slot * 100 + at, counter }));
  t.deepEqual(
    store.changes(0, 100),
    changes.toSorted((a, b) => a.number - b.number),
  );
  t.is(store.lastChange(), 501);
  t.deepEqual(store.allPending(null, 10), ['alone', 'c2']);
  t.deepEqual(store.load('c2'), { register: chosen(4), change: 402, pending: pending(5) });
  t.deepEqual(store.load('c1'), { register: chosen(5), change: 501, pending: null });
  t.deepEqual(store.load('alone')?.pending, pending(4));
  t.deepEqual(store.membership, expected);
}

for (const { format, commit, file, peer } of former) {
  testWithFormer(
    commit,
    `a store of format ${format} is migrated, whenever it is killed`,
    async (t, code) => {
      const above = await temporaryDirectory(t);
      const directory = join(above, 'store');
      const given = format < 9 ? [] : [JSON.stringify(membership(peer))];
      const live = (life: string) => run(t, 'write-former', code, directory, life, ...given);
      t.is((await live('1')).end, 0);
      t.is((await live('2')).end, 'SIGKILL');

      const open = async (from: string) => {
        const formats: number[][] = [];
        const migrated = (...formatsOfOne: number[]) => formats.push(formatsOfOne);
        const store = await openLmdbStore({
          directory: from,
          durability: 'process',
          journalBytes: 4_096,
          migrated,
        });
        return { store, formats };
      };
      // What a kill leaves: the files as they are at any step.
      const copies: string[] = [];
      watchRecords(() => {
        const copy = join(above, String(copies.length));
        cpSync(directory, copy, { recursive: true });
        copies.push(copy);
      });
      const { store, formats } = await open(directory);
      watchRecords(() => {});
      t.deepEqual(formats, [[format, 10]]);
      t.is(store.incarnation, 3);
      expectContent(t, store, membership(peer));
      await persist(store, writeOf(counterWrite('new', chosen(1))));
      await store.close();
      t.true(existsSync(join(directory, file)));

      t.is((await live('2')).end, 1, 'the earlier version refuses it');
      const again = await open(directory);
      t.deepEqual(again.formats, []);
      t.deepEqual(again.store.load('new')?.register, chosen(1));
      await again.store.close();

      t.true(copies.length > 5);
      for (const copy of copies) {
        const { store: killed } = await open(copy);
        expectContent(t, killed, membership(peer));
        await killed.close();
      }
    },
  );
}
