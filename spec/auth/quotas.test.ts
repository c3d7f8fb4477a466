import test from 'ava';
import type { CounterService, Outcome } from '../../src/api/service.ts';
import { RESET } from '../../src/counter/operation.ts';
import { MAX_WAITING_PER_TOKEN, MAX_WATCHERS_PER_TOKEN } from '../../src/limits.ts';
import { bounded } from '../../src/resp/operation.ts';
import { stubService } from '../http/harness.ts';
import { listOf, tokensOf } from './access.ts';

const ALL = { add: ['*'], read: ['*'] };

/** A service whose increments wait, and what each client gets of it. */
function shared() {
  const waiting: (() => void)[] = [];
  const service = stubService({
    increment: (_name, _amount, done) => waiting.push(() => done({ type: 'recorded' })),
    watch: () => () => {},
  });
  const tokens = tokensOf({ greedy: ALL, other: ALL });
  const as = (name: string): CounterService => tokens.clientWith(name, null)?.use(service) ?? service;
  return { service, tokens, waiting, as };
}

const isRefused = (outcome: Outcome | undefined) =>
  outcome?.type === 'unavailable' && /^the token "greedy" has .*try again later$/.test(outcome.reason);

test('one token cannot take all requests that a node can have under way', (t) => {
  const { as, waiting } = shared();
  const told: Outcome[] = [];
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
  const told: Outcome[] = [];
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
  const own = tokens.clientWith('greedy', null)?.use(service) ?? service;
  const add = (name: string) => {
    const told: Outcome[] = [];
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
  const told: Outcome[] = [];
  const tell = (outcome: Outcome) => told.push(outcome);
  const [http, redis = service] = [as('greedy'), tokens.clientWith('greedy', null)?.use({ ...service })];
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
  const told: Outcome[] = [];
  as('greedy').transact('b', [RESET, RESET], (outcomes) => told.push(...outcomes));
  t.deepEqual(told.map(isRefused), [true, true]);
  t.false(service.calls.some((call) => call.startsWith('transact')));
});

test('only requests that can store a record use the quota of new counters', (t) => {
  const own = tokensOf({ greedy: { ...ALL, newCounters: 1 } })
    .clientWith('greedy', null)
    ?.use(stubService());
  const told: Outcome[] = [];
  const tell = (outcome: Outcome) => told.push(outcome);
  own?.step('a', RESET, null, tell);
  own?.increment('b', 1n, tell);
  own?.transact('c', [RESET], (outcomes) => told.push(...outcomes));
  own?.step('d', RESET, { id: 'key', number: 1 }, tell);
  own?.transact('e', [RESET, bounded(1n)], (outcomes) => told.push(...outcomes));
  t.deepEqual(told.map(isRefused), [false, false, false, true, true, true]);
});

test('a counter that the node cannot look up counts as new', (t) => {
  const service = stubService({ value: (_, done) => done({ type: 'unavailable', reason: 'no majority' }) });
  const own = tokensOf({ greedy: { ...ALL, newCounters: 1 } })
    .clientWith('greedy', null)
    ?.use(service);
  const told: Outcome[] = [];
  for (const name of 'ab') own?.increment(name, 1n, (outcome) => told.push(outcome));
  t.deepEqual(told.map(isRefused), [false, true]);
});
