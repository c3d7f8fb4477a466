/** Nodes that start at an address that another node used before. */
import test from 'ava';
import { fullTest } from '../../extent.ts';
import { cut, heal, machines } from './machines.ts';

const VALUE = '/counter/a/consistent_value';

test('two nodes swap their addresses, and swap them back', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (let times = 0; times < 2; times += 1) {
    const [ofB, ofC] = [b.disk, c.disk];
    await Promise.all([a.stop(), b.stop(), c.stop()]);
    await b.startOn(ofC);
    await c.startOn(ofB);
    await a.start();
    await a.says('/readyz', /3 of 3/);
    t.is(await c.ask(VALUE), '200 5');
  }
});

fullTest(
  'a replaced disk that turns up on another machine still delivers its pending increments',
  async (t) => {
    const [a, b, c, d] = await machines(t, 3);
    cut(c, a, b);
    await c.says('/readyz', /no majority/);
    t.regex(await c.ask('/counter/a', '7'), /^202/);
    const found = c.disk;
    await c.startOn();
    heal(a, b, c);
    t.regex(await a.configure([a, b, c]), /^200/);
    await d.startOn(found);
    await d.leaves();
    t.is(await a.ask(VALUE), '200 12');
  },
);

test('a second lost disk at one address is noticed before the first is forgotten', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (const machine of [a, a, c, c]) {
    await machine.startOn();
    await machine.says('/readyz', /has lost its store/);
    t.regex(await b.configure([a, b, c]), /^200/);
    t.is(await machine.ask(VALUE), '200 5');
  }
});

test('the wiped first node of a cluster that has grown does not start a second database', async (t) => {
  const [a, b, c] = await machines(t, 1);
  t.regex(await a.configure([a, b, c]), /^200/);
  await a.startOn();
  // Its startup script runs before any peer connects.
  await a.configure([a]);
  await a.says('/readyz', /has lost its store/);
  t.regex(await a.configure([a]), /^409 .* has lost its store/);
  t.regex(await a.ask(VALUE), /^503/);
  t.regex(await b.configure([a, b, c]), /^200/);
  t.is(await a.ask(VALUE), '200 5');
});
