import test from 'ava';
import { MAX_RETENTION_MS, MAX_WAITING, MAX_WATCHERS, URGENT_HEADROOM } from '../../../src/base/limits.ts';
import type { BatchedOperation, EntryOperation } from '../../../src/counter/operation.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import type { Execute, Result } from '../../../src/service/api/execute.ts';
import { holdKey, plainKey, withKey } from '../../../src/service/api/keys.ts';
import { lacksKey } from '../../../src/service/api/reasons.ts';
import type { Client } from '../../../src/service/auth/access.ts';
import { apiOf, responding, TestService } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { listOf, tokensOf } from './access.ts';

const ALL = { add: ['*'], read: ['*'] };

type Done = (result: Result) => void;

/** The requests that a client can make, within its allowances. */
function limited(found: Client | null, service: TestService) {
  const client = found as Client;
  const withinLimits = client.limit(apiOf(service));
  const execute: Execute = (request, done) => {
    withinLimits(request, done);
    service.cluster.quiet();
  };
  return {
    increment: (counter: string, amount: bigint, done: Done) =>
      execute({ type: 'sum', counter, amount }, done),
    apply: (counter: string, operations: BatchedOperation[], done: Done) =>
      execute({ type: 'operations', counter, operations }, done),
    /** Reports only failures. */
    watch: (counter: string, done: Done) =>
      client.watch(service, counter, (result) => result.type === 'read' || done(result)),
  };
}

/** A service that holds increments until the test releases them, and two tokens that share it. */
function shared() {
  const waiting: (() => void)[] = [];
  const service = new TestService({
    intercept({ request, proceed, respond }) {
      if (request.type === 'sum') waiting.push(() => respond({ type: 'recorded' }));
      else proceed();
    },
  });
  const tokens = tokensOf({ greedy: ALL, other: ALL });
  const as = (name: string) => limited(tokens.authenticate(name, null), service);
  return { service, tokens, waiting, as };
}

const isRejected = (result: Result | undefined) =>
  result?.type === 'unavailable' && /^token "greedy" reached its limit of /.test(result.reason);

test('a token has a limit on concurrent requests, which does not affect other tokens', (t) => {
  const { as, waiting } = shared();
  const results: Result[] = [];
  const increment = (name: string) => as(name).increment('a', 1n, (result) => results.push(result));
  for (let count = 0; count < MAX_WAITING / 2; count += 1) increment('greedy');
  t.deepEqual(results, []);
  increment('greedy');
  t.true(isRejected(results.pop()));
  t.is(waiting.length, MAX_WAITING / 2);
  increment('other');
  t.is(waiting.length, MAX_WAITING / 2 + 1);
  waiting[0]?.();
  increment('greedy');
  t.deepEqual(results, [{ type: 'recorded' }]);
});

test('a token at its limit on concurrent requests can still end and extend holds, within a bound', (t) => {
  const waiting: Done[] = [];
  const service = new TestService({ intercept: ({ respond }) => void waiting.push(respond) });
  const client = limited(tokensOf({ greedy: ALL }).authenticate('greedy', null), service);
  const results: Result[] = [];
  const send = (operation: EntryOperation) =>
    client.apply('a', [withKey(operation, holdKey('h', 60_000))], (result) => results.push(result));
  for (let count = 0; count < MAX_WAITING / 2; count += 1) client.increment('a', 1n, () => {});
  send({ type: 'get-hold' });
  t.true(isRejected(results.pop()));
  const extension = { type: 'extend-hold', ttl: 1_000 } as const;
  for (let count = 1; count < (URGENT_HEADROOM * MAX_WAITING) / 2; count += 1) send(extension);
  send({ type: 'void-hold', isAbort: false });
  t.is(results.length, 0);
  send(extension);
  t.true(isRejected(results.pop()));
  waiting.pop()?.({ type: 'recorded' });
  send(extension);
  t.deepEqual(results, [{ type: 'recorded' }]);
});

test('a token has a limit on event streams, which does not affect other tokens', (t) => {
  const { as } = shared();
  const results: Result[] = [];
  const watch = (name: string) => as(name).watch('a', (result) => results.push(result));
  const [end] = Array.from({ length: MAX_WATCHERS / 2 }, () => watch('greedy'));
  watch('other');
  t.deepEqual(results, []);
  watch('greedy');
  t.true(isRejected(results.pop()));
  end?.();
  watch('greedy');
  t.deepEqual(results, []);
});

test('a token that has used up its allowance of new counters can still write to existing ones', (t) => {
  const service = new TestService();
  const tokens = tokensOf({ greedy: { ...ALL, newCounters: 2 } });
  const client = limited(tokens.authenticate('greedy', null), service);
  const add = (name: string) => {
    const results: Result[] = [];
    client.increment(name, 1n, (result) => results.push(result));
    return results[0];
  };
  t.deepEqual(
    ['a', 'b', 'a'].map((name) => add(name)?.type),
    ['counted', 'counted', 'counted'],
  );
  t.true(isRejected(add('c')));
  t.is(add('b')?.type, 'counted');
  t.false(service.calls.includes('increment c 1'));
  // Reloading the token file lifts the allowance.
  tokens.replace(listOf({ greedy: ALL }));
  t.is(add('c')?.type, 'counted');
});

test('concurrent increments of one new counter are charged to the allowance once', (t) => {
  const { as, tokens, waiting } = shared();
  tokens.replace(listOf({ greedy: { ...ALL, newCounters: 2 } }));
  for (const name of 'aaabac') as('greedy').increment(name, 1n, () => {});
  t.is(waiting.length, 5);
});

test("a token's allowances are shared by HTTP and Redis", (t) => {
  const { as, tokens, service } = shared();
  const results: Result[] = [];
  const collect = (result: Result) => results.push(result);
  const [http, redis] = [as('greedy'), limited(tokens.authenticate('greedy', null), service)];
  for (let count = 0; count < MAX_WATCHERS / 2; count += 1) http.watch('a', collect);
  redis.watch('a', collect);
  t.true(isRejected(results.pop()), 'streams');
  tokens.replace(listOf({ greedy: { ...ALL, newCounters: 1 } }));
  http.increment('a', 1n, collect);
  redis.increment('b', 1n, collect);
  t.true(isRejected(results.pop()), 'new counters');
  for (let count = 1; count < MAX_WAITING / 2; count += 1) http.increment('a', 1n, collect);
  redis.increment('a', 1n, collect);
  t.true(isRejected(results.pop()), 'requests');
  t.deepEqual(results, []);
});

test("a transaction that would exceed a token's limit is rejected as a whole", (t) => {
  const { as, service } = shared();
  for (let count = 1; count < MAX_WAITING / 2; count += 1) as('greedy').increment('a', 1n, () => {});
  const results: Result[] = [];
  as('greedy').apply('b', [DELETE, DELETE], (result) => results.push(result));
  t.deepEqual(results.map(isRejected), [true]);
  t.false(service.calls.some((call) => call.startsWith('transact')));
});

test('only requests that can store a record use the allowance of new counters', (t) => {
  const client = limited(
    tokensOf({ greedy: { ...ALL, newCounters: 1 } }).authenticate('greedy', null),
    new TestService(),
  );
  const results: Result[] = [];
  const collect = (result: Result) => results.push(result);
  client.apply('a', [DELETE], collect);
  client.increment('b', 1n, collect);
  client.apply('c', [DELETE], (result) => results.push(result));
  client.apply('d', [withKey(DELETE, plainKey('key', MAX_RETENTION_MS))], collect);
  client.apply('e', [DELETE, int64Add(1n)], (result) => results.push(result));
  t.deepEqual(results.map(isRejected), [false, false, false, true, true]);
});

test('a missing counter counts as new even though its read has a slot', (t) => {
  const service = new TestService({ cluster: TestCluster.led(), node: 'a' });
  t.like(service.run({ type: 'local read', counter: 'a' }), { state: { exists: false } });
  const client = limited(
    tokensOf({ greedy: { ...ALL, newCounters: 1 } }).authenticate('greedy', null),
    service,
  );
  const results: Result[] = [];
  for (const name of 'ab') client.increment(name, 1n, (result) => results.push(result));
  t.deepEqual(results.map(isRejected), [false, true]);
});

test('a counter that the node cannot look up counts as new', (t) => {
  const service = new TestService({
    intercept: responding(({ request }) =>
      request.type === 'local read' ? { type: 'unavailable', reason: 'no majority' } : null,
    ),
  });
  const client = limited(
    tokensOf({ greedy: { ...ALL, newCounters: 1 } }).authenticate('greedy', null),
    service,
  );
  const results: Result[] = [];
  for (const name of 'ab') client.increment(name, 1n, (result) => results.push(result));
  t.deepEqual(results.map(isRejected), [false, true]);
});

test('the last keys are left to tokens that can suspend the customer who took the others', (t) => {
  const service = new TestService({ maxKeys: 500 });
  const tokens = tokensOf({ greedy: ALL, billing: { assign: ['a'] }, ops: { admin: true } });
  const isAdmitted = (name: string, key: string) => {
    const operations = [withKey(int64Add(1n), plainKey(key, MAX_RETENTION_MS))];
    const execute = tokens.authenticate(name, null)?.limit(apiOf(service));
    return !lacksKey(service.run({ type: 'operations', counter: 'a', operations }, execute));
  };
  const admitted = Array.from({ length: 500 }, (_, at) => isAdmitted('greedy', `${at}`));
  t.deepEqual([admitted[494], admitted[499]], [true, false]);
  t.deepEqual(
    [isAdmitted('greedy', '0'), isAdmitted('billing', 'x'), isAdmitted('ops', 'y')],
    [true, true, true],
  );
});
