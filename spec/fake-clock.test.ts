import test from 'ava';
import { FakeClock, START_TIME } from './fake-clock.ts';

test('timers fire in order, each at its own time, and not before', (t) => {
  const [clock, fired] = [new FakeClock(), [] as string[]];
  const note = (name: string) => () => fired.push(`${name} ${clock.wall() - START_TIME}`);
  clock.setTimeout(note('late'), 25);
  clock.setInterval(note('interval'), 10);
  clock.setTimeout(note('tie'), 10);
  clock.clear(clock.setTimeout(note('cleared'), 5));
  clock.advance(9);
  t.deepEqual(fired, []);
  clock.advance(16);
  t.deepEqual(fired, ['interval 10', 'tie 10', 'interval 20', 'late 25']);
});

test('refreshing restarts a timer that has fired, but not one that was cleared', (t) => {
  const clock = new FakeClock();
  const timer = clock.setTimeout(() => {}, 10);
  clock.advance(10);
  timer.refresh();
  t.deepEqual(clock.pending, [10]);
  clock.clear(timer);
  timer.refresh();
  t.deepEqual(clock.pending, []);
});

test('pauses follow each other while time elapses, until their signal times out', async (t) => {
  const clock = new FakeClock();
  const signal = clock.timeout(35);
  let pauses = 0;
  const loop = async () => {
    for (; ; pauses += 1) await clock.pause(10, { signal });
  };
  await Promise.all([t.throwsAsync(loop, { name: 'AbortError' }), clock.elapse(100)]);
  t.is(pauses, 3);
});
