/** More all-or-nothing requests for one counter than it can commit. */
import test from 'ava';
import { COMMIT_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import { MAX_COORDINATED } from '../../../src/service/api/all-or-nothing.ts';
import type { Part, Result } from '../../../src/service/api/execute.ts';
import { COUNTER_OVERLOADED } from '../../../src/service/api/reasons.ts';
import { Turnstile } from '../../../src/service/api/turnstile.ts';
import type { Call } from '../../app/node/test-service.ts';
import { ApiCluster, all, part } from './cluster.ts';

const LIMIT = MAX_COORDINATED.plain;

/** A node whose operations on `org` wait until `finish`. */
function busyNode() {
  const api = new ApiCluster();
  const [delayed, results]: [Call[], Result[]] = [[], []];
  const service = api.serviceAt('a', {
    intercept: (call) => (call.counter === 'org' ? void delayed.push(call) : call.proceed()),
  });
  let users = 0;
  return {
    api,
    service,
    delayed,
    results,
    send(count: number, bounds: Partial<Part> = {}) {
      for (const end = users + count; users < end; users += 1)
        service.execute(all(`${users}`, part(`a${users}`, 1n), part('org', 1n, bounds)), (result) =>
          results.push(result),
        );
    },
    tick(count: number) {
      for (let tick = 0; tick < count; tick += 1) service.tick();
    },
    finish() {
      for (let tick = 0; tick < 1_000 && results.length < users; tick += 1) {
        for (const call of delayed.splice(0)) call.proceed();
        api.cluster.tick(1);
      }
    },
  };
}

test('requests are shed before they place a hold, once newer ones can take their place', (t) => {
  const { api, service, results, send, tick, finish } = busyNode();
  send(LIMIT + 10);
  t.is(service.turnstile.waiting, 2 * 9);
  tick(COMMIT_TIMEOUT_TICKS - 2);
  send(LIMIT);
  tick(1);
  t.is(results.length, 0);
  tick(1);
  // The first request found both its counters equally busy.
  t.deepEqual(results, Array(9).fill(COUNTER_OVERLOADED));
  finish();
  t.deepEqual(api.counters('org', `a${LIMIT + 5}`), [`${2 * LIMIT + 1}+0`, '0+0']);
});

test('a burst waits for up to two commit timeouts', (t) => {
  const { results, send, tick } = busyNode();
  send(1 + 4 * LIMIT);
  tick(20);
  send(2 * LIMIT);
  tick(2 * COMMIT_TIMEOUT_TICKS - 21);
  t.is(results.length, 0);
  tick(1);
  t.is(results.length, 3 * LIMIT);
});

test('requests for other counters do not wait, and nor do those that a read can reject', (t) => {
  const { service, send } = busyNode();
  send(2 * LIMIT);
  t.is(service.run(all('other', part('a200', 1n), part('team', 1n))).type, 'all');
  const excessive = all('excessive', part('team', 1n, { max: 1n }), part('org', 1n));
  t.is(service.run({ ...excessive, isKeyGenerated: true }).type, 'none');
});

test('a long queue of requests that fail at once drains in order', (t) => {
  const turnstile = new Turnstile();
  let leaveOne = null as (() => void) | null;
  for (let at = 0; at < LIMIT; at += 1)
    turnstile.enter(
      ['org'],
      LIMIT,
      (leave) => (leaveOne = leave),
      () => t.fail(),
    );
  let next = 0;
  for (let at = 0; at < 8_000; at += 1)
    turnstile.enter(
      ['org'],
      LIMIT,
      (leave) => {
        if (at === next) next += 1;
        leave();
      },
      () => t.fail(),
    );
  t.is(next, 0);
  leaveOne?.();
  t.is(next, 8_000);
});

test('fewer requests run at once if they have a limit', (t) => {
  const { delayed, send } = busyNode();
  send(LIMIT, { limits: [{ type: 'window', max: 999n, length: 60_000 }] });
  t.is(delayed.length, 1 + MAX_COORDINATED.limited);
});

test('a node without a majority rejects queued requests as unavailable, not as overloaded', (t) => {
  const { api, results, send, tick } = busyNode();
  send(LIMIT + 2);
  api.cluster.isolate('a');
  tick(1);
  t.like(results, [{ type: 'unavailable', isIsolated: true, isOverloaded: undefined }]);
});

test('a node that is shutting down does not keep a burst waiting', (t) => {
  const { service, results, send, tick } = busyNode();
  send(LIMIT + 2);
  void service.announceStop();
  tick(COMMIT_TIMEOUT_TICKS - 1);
  t.is(results.length, 0);
  tick(1);
  t.like(results, [{ type: 'unavailable', isOverloaded: undefined }]);
});

test('a request is not shed while the newer ones are too few to fill all slots', (t) => {
  const { results, send, tick } = busyNode();
  send(LIMIT + 10);
  tick(COMMIT_TIMEOUT_TICKS - 2);
  send(LIMIT - 1);
  tick(2);
  t.deepEqual(results, []);
});
