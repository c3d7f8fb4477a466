/** Keys from version 1.0, whose digests have only the legacy hash. */
import test from 'ava';
import { allOrNothing } from '../../src/api/all-or-nothing.ts';
import type { AllOrNothing, Execute, Result } from '../../src/api/execute.ts';
import { holdKey } from '../../src/api/keys.ts';
import { type ClusterVersion, V1_0, V1_1 } from '../../src/counter/version.ts';
import { MAX_RETENTION_MS } from '../../src/limits.ts';
import { add } from '../counter/operations.ts';
import { ApiCluster, all, asVersion1_0, keyed, keyOf, onHold, part, place } from './cluster.ts';

const REPLAY = { replies: [{ result: { type: 'counted' }, isReplay: true }] };
const addition = (max: bigint) => keyed('x', { ...add(1n), max }, keyOf('order'));
const hold = (max: bigint) => onHold('x', 'cart', place(2n, max));

test('a key that was stored at version 1.0 matches its original request, and no other', (t) => {
  const api = new ApiCluster();
  for (const request of [addition, hold]) api.run(request(5n), asVersion1_0(api.executeAt('a')));
  for (const request of [addition, hold]) t.like(api.run(request(5n)), REPLAY);
  t.like(api.run(addition(6n)), { replies: [{ error: 'reused' }] });
  t.deepEqual(api.counters('x'), ['1+2']);
});

test('a retry from an origin that is still at version 1.0 matches a key that was stored at 1.1', (t) => {
  const api = new ApiCluster();
  for (const request of [addition(5n), hold(5n)]) {
    api.run(request);
    t.like(api.run(request, asVersion1_0(api.executeAt('a'))), REPLAY);
  }
});

/** Runs a coordinator of `version`, which reaches only `counters`. */
function attempt(api: ApiCluster, version: ClusterVersion, request: AllOrNothing, counters = 'xy') {
  let outcome = '';
  const lossy: Execute = (one, done) => {
    if (one.type === 'operations' && counters.includes(one.counter)) api.executeAt('b')(one, done);
    else (done as (result: Result) => void)({ type: 'unknown' });
  };
  allOrNothing(version === V1_0 ? asVersion1_0(lossy) : lossy, request, (result) => {
    outcome = result.type === 'none' ? result.cause.result.type : result.type;
  });
  api.cluster.settle();
  return outcome;
}

for (const [kind, options, expected] of [
  ['?all', {}, ['1+0', '1+0']],
  ['?all&hold', { key: holdKey('cart', MAX_RETENTION_MS), holdTtl: 60_000 }, ['0+1', '0+1']],
] as const) {
  const plan = (max: bigint) => ({ ...all('order', part('x', 1n, { max }), part('y', 1n)), ...options });

  test(`${kind}: a request from 1.0 can be finished, and a retry with other limits leaves it alone`, (t) => {
    const api = new ApiCluster();
    attempt(api, V1_0, plan(5n), 'x');
    attempt(api, V1_1, plan(5n), 'y');
    t.is(attempt(api, V1_1, plan(6n)), 'hold mismatch');
    t.is(attempt(api, V1_1, plan(5n)), 'all');
    t.deepEqual(api.counters('x', 'y'), [...expected]);
  });

  test(`${kind}: a request from 1.0 never adopts a hold that a retry with other limits will abort`, (t) => {
    const api = new ApiCluster();
    attempt(api, V1_0, plan(5n), 'x');
    attempt(api, V1_1, plan(6n), 'y');
    for (const max of [5n, 6n]) t.is(attempt(api, V1_1, plan(max)), 'hold mismatch');
    t.deepEqual(api.counters('x', 'y'), ['0+0', '0+0']);
  });
}
