import { join } from 'node:path';
import test from 'ava';
import { BOUNDS, exposition, Histogram } from '../../../src/base/observe/prometheus.ts';
import { metricsOf } from '../../../src/protocols/http/routes/metrics.ts';
import type { Result } from '../../../src/service/api/execute.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { type Call, TestService } from '../../app/node/test-service.ts';
import { documentedMetrics } from '../../compatibility/names.ts';
import { FakeClock } from '../../fake-clock.ts';
import { LINUX, needing } from '../../needs.ts';
import { ask, serve } from './harness.ts';

needing(LINUX, test)('the reference documents exactly the metrics that a node exports', async (t) => {
  const metrics = new Metrics(new FakeClock());
  metrics.disk = { used: 1_000, free: 2_000 };
  metrics.space = { available: 2_500, reserve: 500, isFull: false };
  metrics.policies.decisions.set('api', new Map([['free', { admitted: 1, rejected: 0, 'over-limit': 0 }]]));
  metrics.policies.countThreshold('api');
  metrics.policies.countConflicts('api', 1);
  metrics.files = { policies: { isRejected: true }, tokens: null };
  const { port } = await serve(t, {
    metrics,
    certificateExpiry: () => new Date(1_800_000_000_000),
    configuration: () => ({
      actors: ['10.0.0.1', '10.0.0.2'],
      epoch: 1,
      nodes: [
        { address: '10.0.0.1', id: 'a', carriedOver: 1, reachableSince: '2026-12-01T12:00:00.000Z' },
        { address: '10.0.0.2', id: 'b', carriedOver: 1, unreachableSince: '2026-12-01T12:00:01.500Z' },
      ],
      leavers: [],
    }),
  });
  const { headers, text } = await ask(port, 'GET', '/metrics');
  t.is(headers['content-type'], 'text/plain; version=0.0.4; charset=utf-8');
  const answered = [...text.matchAll(/^# TYPE (\S+) (\w+)\n\S+?(?:\{(.*?)\})? /gm)].map(
    ([, name = '', type, labels = '']) => {
      const names = [...labels.matchAll(/(\w+)="/g)].flatMap(([, label = '']) =>
        label === 'le' ? [] : label,
      );
      return [name, [`type ${type}`, ...names.map((label) => `label ${label}`)]];
    },
  );
  t.deepEqual(documentedMetrics(join(import.meta.dirname, '../../..')), Object.fromEntries(answered));
  t.true(text.includes('\nquorate_tls_certificate_expiry_timestamp_seconds 1800000000\n'));
  t.deepEqual(text.match(/^quorate_file_rejected.*/gm), ['quorate_file_rejected{file="policies"} 1']);
  t.true(text.includes('quorate_link_up{peer="10.0.0.2"} 0\n'));
  t.true(text.includes('quorate_link_changed_timestamp_seconds{peer="10.0.0.2"} 1796126401.5\n'));
});

test('disk metrics have no sample until they are measured, because 0 would trigger alerts', async (t) => {
  const { port } = await serve(t);
  t.notRegex((await ask(port, 'GET', '/metrics')).text, /^quorate_(?:disk_free|store_size)_bytes/m);
});

test('metric names follow the Prometheus conventions for _total and base units', (t) => {
  for (const { name, type } of metricsOf(new TestService(), new Metrics(new FakeClock()))) {
    t.is(name.endsWith('_total'), type === 'counter', name);
    t.notRegex(name, /_(?:ms|milliseconds|kilobytes|percent)\b/);
  }
});

test('histogram buckets are cumulative', (t) => {
  const times = new Histogram();
  times.add(0.0001);
  times.add(0.0006, 3);
  times.add(99);
  const text = exposition([{ name: 'a_seconds', help: 'A.', type: 'histogram', samples: [[{}, times]] }]);
  const buckets = [...text.matchAll(/le="(.*?)"\} (\d+)/g)].map(([, bound, count]) => `${bound} ${count}`);
  t.is(buckets.length, BOUNDS.length + 1);
  t.is(buckets[0], '0.0001 1');
  t.is(buckets[4], '0.0005 1');
  t.is(buckets[5], '0.0007 4');
  t.is(buckets.at(-2), '10 4');
  t.is(buckets.at(-1), '+Inf 5');
  t.regex(text, /a_seconds_sum 99\.00\d*\na_seconds_count 5\n$/);
});

test('metrics count each outcome once and track requests in flight', (t) => {
  const calls: Call[] = [];
  const answer = (result: Result) => calls.shift()?.respond(result);
  const { http: metrics } = new Metrics(new FakeClock());
  const execute = new TestService({ intercept: (call) => calls.push(call) }).metered(metrics);
  const outcomes = [
    { type: 'counted', value: 1n, slot: null },
    { type: 'recorded' },
    { type: 'unknown' },
    { type: 'unavailable', reason: 'no majority' },
  ] as const;
  const results: Result[] = [];
  for (const outcome of outcomes) {
    execute({ type: 'sum', counter: 'a', amount: 1n }, (one) => results.push(one));
    t.is(metrics.waiting, 1);
    answer(outcome);
    t.is(metrics.waiting, 0);
  }
  t.deepEqual(results, [...outcomes]);
  t.deepEqual(metrics.changes, { counted: 1, recorded: 1, refused: 0, 'not-counted': 1, unknown: 1 });
  execute({ type: 'linearizable read', counter: 'a', all: false }, () => {});
  answer({ type: 'unavailable', reason: 'no majority' });
  execute({ type: 'local read', counter: 'a' }, () => {});
  calls.shift()?.proceed();
  t.deepEqual(metrics.reads, {
    local: { answered: 1, failed: 0 },
    linearizable: { answered: 0, failed: 1 },
  });
  const count = ({ counts }: Histogram) => counts.reduce((sum, more) => sum + more, 0);
  t.deepEqual([count(metrics.changeTimes), count(metrics.readTimes)], [4, 1]);
});

test('metrics report relayed links, slow peers and failing lookups', (t) => {
  const nodes = ([{ via: 'n1' }, { slow: true }, { lookupError: 'ENOTFOUND' }] as const).map((fault, at) => ({
    address: `n${at}`,
    id: `${at}`,
    carriedOver: 1,
    ...fault,
  }));
  const service = new TestService({ configuration: () => ({ actors: [], epoch: 1, nodes, leavers: [] }) });
  t.deepEqual(exposition(metricsOf(service, new Metrics(new FakeClock()))).match(/^.*peer=.* 1$/gm), [
    'quorate_link_relayed{peer="n0"} 1',
    'quorate_peer_slow{peer="n1"} 1',
    'quorate_peer_lookup_failing{peer="n2"} 1',
  ]);
});

test('the status names each kind of file that the node has rejected', async (t) => {
  for (const kind of ['tokens', 'credentials']) {
    const metrics = Object.assign(new Metrics(new FakeClock()), { files: { [kind]: { isRejected: true } } });
    const { text } = await ask((await serve(t, { metrics })).port, 'GET', '/status');
    t.like(JSON.parse(text), {
      tokensRejected: false,
      credentialsRejected: false,
      [`${kind}Rejected`]: true,
    });
  }
});
