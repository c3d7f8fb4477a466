/** Races that the simulation rarely hits, while a node is writing a page from a state transfer. */

import test from 'ava';
import { NodeEnvironment } from '../../src/cluster/environment.ts';
import { Cache } from '../../src/engine/cache.ts';
import { GroupCommit } from '../../src/engine/group-commit.ts';
import { EMPTY } from '../../src/store/store.ts';
import { synchronizedClock } from '../clock.ts';
import { MemoryDisk, MemoryStore } from '../store/memory-store.ts';
import { chosen } from '../store/samples.ts';

/** A node whose store holds `names`. `flush` completes the write in flight and starts the next one. */
function holding(...names: string[]) {
  const disk = new MemoryDisk('disk');
  for (const name of names) disk.counters.set(name, { register: chosen(1), change: 0 });
  let finish = () => {};
  const store = new MemoryStore(disk, {
    complete: (finishing) => {
      finish = finishing;
    },
  });
  const environment = new NodeEnvironment({
    view: { self: 'd', epoch: 2, nodes: ['a', 'b', 'd'], before: ['a', 'b', 'c'], leavers: [], gone: [] },
    incarnation: 1,
    random: () => 0,
    clock: synchronizedClock(),
    isTraced: false,
    hasConcurrentRequests: () => false,
    minority: 'reject',
    commitTimeout: 100,
  });
  const groupCommit = new GroupCommit({
    store,
    delay: (run) => run(),
    flushGroup: Infinity,
    release: (held) => {
      for (const one of held) if ('run' in one) one.run();
    },
    failed: () => {},
  });
  const cache = new Cache(store, environment, () => false, 100);
  const adopt = (counter: string) =>
    cache.adopt([{ counter, former: EMPTY, register: chosen(2) }], groupCommit, () => {});
  const flush = () => {
    finish();
    groupCommit.start();
  };
  return { disk, cache, groupCommit, adopt, flush };
}

test('a counter outside the scanned name range is never reported as missing', (t) => {
  const { cache } = holding('b', 'd', 'f', 'h');
  const unknown = (until: string | null) =>
    [...'abcdefgh'].filter(cache.unknownBetween(null, until, 3)).join('');
  t.is(unknown(null), '');
  t.is(unknown('h'), '');
  t.regex(unknown('e'), /^ace/);
});

test('waiting for all changes includes a page whose write has not started', (t) => {
  const { disk, groupCommit, adopt, flush } = holding();
  adopt('apples');
  const held: boolean[] = [];
  groupCommit.after(() => held.push(disk.counters.has('apples')));
  t.false(groupCommit.isIdle);
  groupCommit.start();
  flush();
  t.deepEqual(held, [true]);
  t.true(groupCommit.isIdle);
});

test("a counter that is loaded while its page is being written sees the page's vote as durable afterward", (t) => {
  const { cache, groupCommit, adopt, flush } = holding();
  adopt('apples');
  groupCommit.start();
  const entry = cache.get('apples');
  t.deepEqual(entry.counter.register, chosen(2));
  t.is(entry.durable.register.vote, null);
  flush();
  t.deepEqual(entry.durable.register, chosen(2));
});
