import test from 'ava';
import { Clocks } from '../src/cluster/clocks.ts';
import { TELL_TIME_EVERY } from '../src/limits.ts';

const NAMES = ['a', 'b', 'c', 'd'];

/** Nodes whose clocks are ahead of the right time by so many milliseconds, all of which have heard each other. */
function clocks(...ahead: number[]) {
  const names = NAMES.slice(0, ahead.length);
  const told: string[] = [];
  const all = ahead.map((by, at) => {
    const wrong = (reason: string) => told.push(`${names[at]}: ${reason}`);
    return new Clocks({ clock: () => 1_000_000 + by, nodes: () => names, wrong });
  });
  for (const one of all)
    all.forEach((other, at) => {
      if (other !== one) one.linkUp(names[at] ?? '', other.own);
    });
  return { all, told, times: all.map(({ now }) => now - 1_000_000) };
}

test('all nodes go by the median of their clocks, so a wrong one changes nothing', (t) => {
  t.deepEqual(clocks(0, 300_000, 0).times, [0, 0, 0]);
  t.deepEqual(clocks(0, -300_000, 0).times, [0, 0, 0]);
  t.deepEqual(clocks(0, 300_000, 600_000).times, [300_000, 300_000, 300_000]);
  t.deepEqual(clocks(5_000, 0).times, [0, 0]);
  t.deepEqual(clocks(0, 9_000, 5_000, 2_000).times, [2_000, 2_000, 2_000, 2_000]);
  t.deepEqual(clocks(7).times, [7]);
});

test('clocks that differ little are taken as they are', (t) => {
  t.deepEqual(clocks(0, 900, -90).times, [0, 900, -90]);
});

test('a node whose clock is wrong is told so once, and goes by its own when it is right again', (t) => {
  const { told, all } = clocks(0, 300_000, 0);
  const [, wrong] = all;
  if (wrong === undefined) return t.fail();
  t.deepEqual(told, ['b: it is 300 s ahead of the clocks of the other nodes']);
  for (const name of ['a', 'c']) wrong.heard(name, wrong.own);
  t.not(wrong.now, wrong.own);
  for (let ticks = 0; ticks < TELL_TIME_EVERY; ticks += 1) wrong.tick();
  t.is(wrong.now, wrong.own);
  t.is(told.length, 1);
});

test('a clock at the limit is called wrong once', (t) => {
  const { told, all } = clocks(0, 1_000, 0);
  const [, wrong] = all;
  if (wrong === undefined) return t.fail();
  for (let times = 0; times < 9; times += 1) {
    // Messages take longer, or not.
    for (const name of ['a', 'c']) wrong.heard(name, wrong.own - (times % 2 === 0 ? 990 : 1_010));
    for (let ticks = 0; ticks < TELL_TIME_EVERY; ticks += 1) wrong.tick();
  }
  t.is(told.length, 1);
});

test('times that waited in a socket while this process was stopped do not move its clock', (t) => {
  let own = 0;
  const clocks = new Clocks({
    clock: () => own,
    nodes: () => ['a', 'b', 'c'],
    wrong: (reason) => t.fail(reason),
  });
  for (const node of ['b', 'c']) clocks.linkUp(node, 0);
  own = 6_000;
  for (const node of ['b', 'c']) clocks.heard(node, 1_000);
  for (let tick = 0; tick < TELL_TIME_EVERY; tick += 1) clocks.tick();
  t.is(clocks.now, own);
});
