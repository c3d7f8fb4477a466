import test from 'ava';
import { Alarms } from '../../src/engine/engine.ts';

const item = (name: string) => ({ name, alarmAt: null as number | null });
const names = (items: readonly { name: string }[]) => items.map(({ name }) => name);

test('an alarm fires once, at the requested tick', (t) => {
  const alarms = new Alarms<ReturnType<typeof item>>();
  const [a, b] = [item('a'), item('b')];
  alarms.set(a, 5);
  alarms.set(b, 7);
  t.deepEqual(names(alarms.due(4)), []);
  t.deepEqual(names(alarms.due(5)), ['a']);
  t.is(a.alarmAt, null);
  t.deepEqual(names(alarms.due(5)), []);
  t.deepEqual(names(alarms.due(7)), ['b']);
});

test('the earlier of two alarms wins, and the later one must be set again', (t) => {
  const alarms = new Alarms<ReturnType<typeof item>>();
  const a = item('a');
  alarms.set(a, 7);
  alarms.set(a, 5);
  alarms.set(a, 9);
  t.is(a.alarmAt, 5);
  t.deepEqual(names(alarms.due(5)), ['a']);
  t.deepEqual(names(alarms.due(7)), []);
  t.deepEqual(names(alarms.due(9)), []);
  alarms.set(a, 9);
  t.deepEqual(names(alarms.due(9)), ['a']);
});

test('a canceled alarm does not fire', (t) => {
  const alarms = new Alarms<ReturnType<typeof item>>();
  const [a, b] = [item('a'), item('b')];
  alarms.set(a, 5);
  alarms.set(b, 5);
  alarms.cancel(a);
  alarms.cancel(a);
  t.is(a.alarmAt, null);
  t.deepEqual(names(alarms.due(5)), ['b']);
});
