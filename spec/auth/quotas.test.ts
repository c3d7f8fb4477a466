import test from 'ava';
import type { Result } from '../../src/api/execute.ts';
import type { Client } from '../../src/auth/access.ts';
import type { BatchedOperation } from '../../src/counter/keys.ts';
import { int64Add } from '../../src/counter/ops/add.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { MAX_WAITING_PER_TOKEN, MAX_WATCHERS_PER_TOKEN } from '../../src/limits.ts';
import { apiOf, type StubService, stubService } from '../http/harness.ts';
import { listOf, tokensOf } from './access.ts';

const ALL = { add: ['*'], read: ['*'] };

type Done = (result: Result) => void;

/** The requests that a client can make, within its quotas. */
function limited(found: Client | null, service: StubService) {
  const client = found as Client;
  const execute = client.limit(apiOf(service));
  return {
    increment: (counter: string, amount: bigint, done: Done) =>
      execute({ type: 'sum', counter, amount }, done),
    apply: (counter: string, operations: BatchedOperation[], done: Done) =>
      execute({ type: 'operations', counter, operations }, done),
    watch: (counter: string, done: Done) => client.watch(service, counter, done),
  };
}

/** A service whose increments wait, and what each client gets of it. */
function shared() {
  const waiting: (() => void)[] = [];
  const service = stubService({
    increment: (_name, _amount, done) => waiting.push(() => done({ type: 'recorded' })),
    watch: () => () => {},
  });
  const tokens = tokensOf({ greedy: ALL, other: ALL });
  const as = (name: string) => limited(tokens.clientWith(name, null), service);
  return { service, tokens, waiting, as };
}

const isRefused = (outcome: Result | undefined) =>
  outcome?.type === 'unavailable' && /^token "greedy" reached its limit of /.test(outcome.reason);

test('one token cannot take all requests that a node can have under way', (t) => {
  const { as, waiting } = shared();
  const told: Result[] = [];
  const ask = (name: string) => as(name).increment('a', 1n, (outcome) => told.push(outcome));
  for (let count = 0; count < MAX_WAITING_PER_TOKEN; count += 1) ask('greedy');
  t.deepEqual(told, []);
  ask('greedy');
  t.true(isRefused(told.pop()));
  t.is(waiting.length, MAX_WAITING_PER_TOKEN);
  ask('other');
  t.is(waiting.length, MAX_WAITING_PER_TOKEN + 1);
  waiting[0]?.();
  ask('greedy');
  t.deepEqual(told, [{ type: 'recorded' }]);
});

test('one token cannot take all streams', (t) => {
  const { as } = shared();
  const told: Result[] = [];
  const watch = (name: string) => as(name).watch('a', (outcome) => told.push(outcome));
  const [end] = Array.from({ length: MAX_WATCHERS_PER_TOKEN }, () => watch('greedy'));
  watch('other');
  t.deepEqual(told, []);
  watch('greedy');
  t.true(isRefused(told.pop()));
  end?.();
  watch('greedy');
  t.deepEqual(told, []);
});

test('a token begins as many new counters in a minute as its limit says, and goes on with others', (t) => {
  const service = stubService();
  const tokens = tokensOf({ greedy: { ...ALL, newCounters: 2 } });
  const own = limited(tokens.clientWith('greedy', null), service);
  const add = (name: string) => {
    const told: Result[] = [];
    own.increment(name, 1n, (outcome) => told.push(outcome));
    return told[0];
  };
  t.deepEqual(
    ['a', 'b', 'a'].map((name) => add(name)?.type),
    ['counted', 'counted', 'counted'],
  );
  t.true(isRefused(add('c')));
  t.is(add('b')?.type, 'counted');
  t.false(service.calls.includes('increment c 1'));
  // It follows the file.
  tokens.replace(listOf({ greedy: ALL }));
  t.is(add('c')?.type, 'counted');
});

test('increments that wait together for one new counter begin it once', (t) => {
  const { as, tokens, waiting } = shared();
  tokens.replace(listOf({ greedy: { ...ALL, newCounters: 2 } }));
  for (const name of 'aaabac') as('greedy').increment(name, 1n, () => {});
  t.is(waiting.length, 5);
});

test('the limits of a token are those of the node, not of each protocol', (t) => {
  const { as, tokens, service } = shared();
  const told: Result[] = [];
  const tell = (outcome: Result) => told.push(outcome);
  const [http, redis] = [as('greedy'), limited(tokens.clientWith('greedy', null), { ...service })];
  for (let count = 0; count < MAX_WATCHERS_PER_TOKEN; count += 1) http.watch('a', tell);
  redis.watch('a', tell);
  t.true(isRefused(told.pop()), 'streams');
  tokens.replace(listOf({ greedy: { ...ALL, newCounters: 1 } }));
  http.increment('a', 1n, tell);
  redis.increment('b', 1n, tell);
  t.true(isRefused(told.pop()), 'new counters');
  for (let count = 1; count < MAX_WAITING_PER_TOKEN; count += 1) http.increment('a', 1n, tell);
  redis.increment('a', 1n, tell);
  t.true(isRefused(told.pop()), 'requests');
  t.deepEqual(told, []);
});

test("a transaction is admitted as a whole or not at all at a token's limit", (t) => {
  const { as, service } = shared();
  for (let count = 1; count < MAX_WAITING_PER_TOKEN; count += 1) as('greedy').increment('a', 1n, () => {});
  const told: Result[] = [];
  as('greedy').apply('b', [DELETE, DELETE], (result) => told.push(result));
  t.deepEqual(told.map(isRefused), [true]);
  t.false(service.calls.some((call) => call.startsWith('transact')));
});

test('only requests that can store a record use the quota of new counters', (t) => {
  const own = limited(
    tokensOf({ greedy: { ...ALL, newCounters: 1 } }).clientWith('greedy', null),
    stubService(),
  );
  const told: Result[] = [];
  const tell = (outcome: Result) => told.push(outcome);
  own.apply('a', [DELETE], tell);
  own.increment('b', 1n, tell);
  own.apply('c', [DELETE], (result) => told.push(result));
  own.apply('d', [{ ...DELETE, key: { id: 'key', number: 1 } }], tell);
  own.apply('e', [DELETE, int64Add(1n)], (result) => told.push(result));
  t.deepEqual(told.map(isRefused), [false, false, false, true, true]);
});

test('a counter that the node cannot look up counts as new', (t) => {
  const service = stubService({ value: (_, done) => done({ type: 'unavailable', reason: 'no majority' }) });
  const own = limited(tokensOf({ greedy: { ...ALL, newCounters: 1 } }).clientWith('greedy', null), service);
  const told: Result[] = [];
  for (const name of 'ab') own.increment(name, 1n, (outcome) => told.push(outcome));
  t.deepEqual(told.map(isRefused), [false, true]);
});
