/** Moments that the simulation rarely meets, while a node stores a page of counters that others have sent. */

import test from 'ava';
import { NodeEnvironment } from '../../src/cluster/environment.ts';
import { Cache } from '../../src/engine/cache.ts';
import { GroupCommit } from '../../src/engine/group-commit.ts';
import { EMPTY } from '../../src/store/store.ts';
import { synchronizedClock } from '../clock.ts';
import { MemoryDisk, MemoryStore } from '../store/memory-store.ts';
import { chosen } from '../store/samples.ts';

/** A node whose store holds `names`. `flush` finishes the write under way, and starts the next. */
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
  const flushes = new GroupCommit({
    store,
    delay: (run) => run(),
    flushGroup: Infinity,
    release: (held) => {
      for (const one of held) if ('run' in one) one.run();
    },
    failed: () => {},
  });
  const counters = new Cache(store, environment, () => false, 100);
  const adopt = (counter: string) =>
    counters.adopt([{ counter, former: EMPTY, register: chosen(2) }], flushes, () => {});
  const flush = () => {
    finish();
    flushes.start();
  };
  return { disk, counters, flushes, adopt, flush };
}

test('no counter is taken for unknown that lies behind the names that were looked at', (t) => {
  const { counters } = holding('b', 'd', 'f', 'h');
  const unknown = (until: string | null) =>
    [...'abcdefgh'].filter(counters.unknownBetween(null, until, 3)).join('');
  t.is(unknown(null), '');
  t.is(unknown('h'), '');
  t.regex(unknown('e'), /^ace/);
});

test('who waits for all present changes also waits for a page that has not begun to be written', (t) => {
  const { disk, flushes, adopt, flush } = holding();
  adopt('apples');
  const held: boolean[] = [];
  flushes.after(() => held.push(disk.counters.has('apples')));
  t.false(flushes.isIdle);
  flushes.start();
  flush();
  t.deepEqual(held, [true]);
  t.true(flushes.isIdle);
});

test('a counter that is loaded while its page is written has the vote of the page as durable afterwards', (t) => {
  const { counters, flushes, adopt, flush } = holding();
  adopt('apples');
  flushes.start();
  const entry = counters.get('apples');
  t.deepEqual(entry.counter.register, chosen(2));
  t.is(entry.durable.register.vote, null);
  flush();
  t.deepEqual(entry.durable.register, chosen(2));
});
