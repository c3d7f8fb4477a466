import test from 'ava';
import { WATCH_POLL_INTERVAL_TICKS, Watches } from '../../../src/app/node/watches.ts';
import { MAX_WATCHERS } from '../../../src/base/limits.ts';
import { zero } from '../../../src/counter/state/state.ts';
import type { Result } from '../../../src/service/api/execute.ts';

test('a watch ends after its first error, which frees its slot', (t) => {
  let outcome: Result<'local read'> = { type: 'read', state: zero, slot: null, time: 0, unresponsive: [] };
  const watches = new Watches((_counter, done) => done(outcome));
  const received: string[] = [];
  const watch = () => watches.begin('c', ({ type }) => received.push(type));
  for (let at = 0; at < MAX_WATCHERS; at += 1) watch();
  watch();
  t.is(received.pop(), 'unavailable', 'the limit is reached');
  outcome = { type: 'unavailable', reason: 'this node was rejected' };
  for (let tick = 0; tick < 3 * WATCH_POLL_INTERVAL_TICKS; tick += 1) watches.tick();
  t.is(received.filter((type) => type === 'unavailable').length, MAX_WATCHERS);
  outcome = { type: 'read', state: zero, slot: null, time: 0, unresponsive: [] };
  watch();
  t.is(received.pop(), 'read');
});

test('a stopping node rejects new watches, which would otherwise delay its exit', (t) => {
  const watches = new Watches((_counter, done) =>
    done({ type: 'read', state: zero, slot: null, time: 0, unresponsive: [] }),
  );
  const received: string[] = [];
  const watch = () => watches.begin('c', ({ type }) => received.push(type));
  watch();
  watches.end();
  watch();
  for (let tick = 0; tick < WATCH_POLL_INTERVAL_TICKS; tick += 1) watches.tick();
  t.deepEqual(received, ['read', 'unavailable', 'unavailable']);
});
