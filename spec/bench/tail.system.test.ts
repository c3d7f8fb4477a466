import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { Durations } from '../../bench/load/histogram.ts';
import { Connection, Responses } from '../../bench/tail/connection.ts';
import { Generator } from '../../bench/tail/generator.ts';
import { plan } from '../../bench/tail/rows.ts';
import { reportRatios } from '../../bench/tail/targets.ts';

test('responses are the same wherever the stream is split', (t) => {
  const lines = ['+OK', '*2', ':12', ':1', '$2', '-5', '$-1', '-ERR one', '*1', '-ERR two', '*-1', ':0'];
  const bytes = Buffer.from(`${lines.join('\r\n')}\r\n`);
  for (let at = 0; at < bytes.length; at += 1) {
    const found: unknown[] = [];
    const responses = new Responses(2, (value, error) => found.push(error ?? value));
    responses.push(bytes, at);
    responses.push(bytes.subarray(at), bytes.length - at);
    t.deepEqual(found, [12, null, 'ERR one', 0]);
  }
});

test('each request keeps its due time as a backlog grows, and fails if it gets no reply', async (t) => {
  const server = createServer((socket) => socket.once('data', () => socket.end(':1\r\n'.repeat(100))));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  const found: unknown[] = [];
  const done = Promise.withResolvers<void>();
  let sent = 0;
  const connection = new Connection(address, 1, (_, due, __, error) => {
    found.push([due, error === null]);
    for (let count = 0; count < 3 && error === null; count += 1) connection.send('x', sent++);
    if (connection.inFlight === 0) done.resolve();
  });
  connection.send('x', sent++);
  await done.promise;
  t.deepEqual(
    found,
    Array.from({ length: 301 }, (_, due) => [due, due < 100]),
  );
});

test('a request whose connection breaks is sent again unchanged, and counts once', async (t) => {
  const [lost, answered] = [new Set<string>(), [] as string[]];
  const server = createServer((socket) =>
    socket
      .on('error', () => {})
      .on('data', (chunk) => {
        const requests = [...chunk.toString()];
        if (lost.size === 0) {
          for (const request of requests) lost.add(request);
          socket.destroy();
        } else {
          answered.push(...requests);
          socket.write(':1\r\n'.repeat(requests.length));
        }
      }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  let sent = 0;
  const generator = new Generator({
    addresses: [{ host: '127.0.0.1', port: (server.address() as AddressInfo).port }],
    next: () => String(sent++),
    ...{ isBlocking: false, isRetried: true, replies: 1, writes: 1, pipeline: 1, expected: 1 },
  });
  await generator.run(100, 0, 0.1, () => {});
  t.true(lost.size > 0);
  t.is(answered.sort().join(''), '0123456789');
  t.like(generator.counts, { returned: 10, failed: 0, wrong: 0 });
});

test('a row has the default rate and duration unless it or the command line sets them', (t) => {
  const defaults = { rate: 6_000, seconds: 200, burnIn: 30, limit: 3_000_000 };
  t.like(plan('new', defaults), { rate: 6_000, seconds: 200, burnIn: 30 });
  t.like(plan('policy@max', defaults), { rate: Infinity, counters: 100_000, burnIn: 30 });
  t.like(plan('policy@1000', defaults), { burnIn: 134 }, 'the warm-up creates every customer');
  t.like(plan('policy@1000', { ...defaults, limit: 500 }), { counters: 500, burnIn: 30 });
  t.like(plan('keyed', defaults), { rate: 2_000, seconds: 300 });
  t.like(plan('keyed@50:2', defaults), { rate: 50, seconds: 2 });
  for (const text of ['nonsense', 'new@0', 'new:x', 'restart@max']) t.throws(() => plan(text, defaults));
});

test('a ratio waits for all rounds of its rows, compares their means, and shows the extremes', (t) => {
  const rounds = { new: [100, 300], 'new-against': [200, 600] };
  const results = Object.entries(rounds).flatMap(([id, peaks]) =>
    peaks.map((memory) => ({
      row: plan(id, { rate: 1, seconds: 1, burnIn: 0, limit: 1 }),
      ...{ memory, activity: null, operations: 1, seconds: 1 },
      ...{ durations: new Durations(), cpu: { servers: 0, generator: 0 } },
    })),
  );
  const ratios: unknown[] = [];
  const atMost = (_: number, name: string, ratio: unknown) => name.includes('memory') && ratios.push(ratio);
  const report = { atMost, atLeast: () => {}, figure: () => {}, skipped: () => {} };
  const remaining = results.map(({ row }) => row);
  for (const [at, { row }] of results.entries())
    reportRatios(row, remaining.slice(at + 1), results.slice(0, at + 1), report);
  t.deepEqual(ratios, [{ value: 0.5, spread: [100 / 600, 300 / 200] }]);
});
