import { execFile } from 'node:child_process';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import type { CounterRecord } from '../../src/api/backup.ts';
import { exportCounters } from '../../src/cli/export.ts';
import { type ImportOptions, importCounters } from '../../src/cli/import.ts';
import { compareNames } from '../../src/counter/name-order.ts';
import {
  MAX_IMPORT_DIGITS,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_TIME_MS,
  MAX_WINDOW_MS,
  MAX_WINDOWS,
} from '../../src/limits.ts';
import { LAUNCHER } from '../built.ts';
import { serve, stubService } from '../http/harness.ts';
import { machines } from '../membership/machines.ts';
import { backupOf, fileWith, recordsIn } from './backups.ts';

const HOUR = 3_600_000;

/** The commands run in this process, so the tests are serial and share the console. */
let printed: string[] = [];
console.log = console.error = (line: string) => void printed.push(line);

async function restore(file: string, node: string, options: Partial<ImportOptions> = {}) {
  printed = [];
  await importCounters(file, { node, json: true, ...options });
  return JSON.parse(printed.at(-1) ?? '');
}

const NONE = { created: 0, overwritten: 0, skipped: 0, conflicts: 0, expired: 0 };

test.serial('a restore keeps spent quota and TTLs, and never adds to an existing counter', async (t) => {
  const [old, other, , fresh] = await machines(t, 3);
  await fresh.configure([fresh]);
  await old.ask('/counter/login?max=3&window=1h', '3');
  await old.ask('/counter/quota?limit=10/1d', '8');
  const file = await fileWith(t, '');
  await exportCounters({ node: other.address, output: file });

  await fresh.ask('/counter/a', '3');
  t.deepEqual(await restore(file, fresh.address), {
    ...NONE,
    counters: 3,
    created: 2,
    skipped: 1,
    conflicts: 1,
  });
  t.regex(printed.join('\n'), /Warning.*\n {2}"a" is 3 in the cluster but 5 in the backup/);
  t.is(await fresh.ask('/counter/a/consistent_value'), '200 3');
  const locked = await fetch(`http://${fresh.address}/counter/login?max=3&window=1h`, {
    method: 'POST',
    body: '1',
  });
  t.is(locked.status, 409);
  t.true(locked.headers.has('Retry-After'), 'the lockout still expires');
  t.regex(await fresh.ask('/counter/quota?limit=10/1d', '3'), /^409 8 of 10 in 1d are used/);

  t.deepEqual(await restore(file, fresh.address, { overwrite: true }), {
    ...NONE,
    counters: 3,
    overwritten: 3,
  });
  t.is(await fresh.ask('/export'), await old.ask('/export'));
  t.deepEqual(await restore(file, old.address), { ...NONE, counters: 3, skipped: 3 });
  t.deepEqual(await readdir(dirname(file)), ['counters.ndjson']);
});

const AWKWARD = [...'\0\r\n"\\ +%&/\u0085\u2028\u2029\ufeff\ufffd\uffff🍎\u{10ffff}'];
const anyName = fc.oneof(
  fc.string({ unit: 'binary', minLength: 1 }),
  fc.string({ unit: fc.constantFrom(...AWKWARD), minLength: 1, maxLength: 4 }),
  fc.constantFrom(...AWKWARD).map((one) => one.repeat(MAX_NAME_BYTES / Buffer.byteLength(one))),
  fc.constantFrom('__proto__', '.', '..', '{"next":null,"size":0}'),
);
const largest = (digits: number) => 10n ** BigInt(digits) - 1n;

/** No window expires during the test. */
function anyRecord(now: number): fc.Arbitrary<CounterRecord> {
  const limit = fc
    .record({
      window: fc.integer({ min: HOUR, max: MAX_WINDOW_MS }),
      used: fc.bigInt(0n, largest(MAX_OPERATION_DIGITS)),
    })
    .map(({ window, used }) => ({ window, used: `${used}`, resetsAt: now + window - 60_000 }));
  const total = largest(MAX_IMPORT_DIGITS);
  return fc.record(
    {
      name: anyName,
      value: fc.oneof(fc.bigInt(-2n, 2n), fc.bigInt(-total, total)).map(String),
      expiresAt: fc.integer({ min: now + HOUR, max: MAX_TIME_MS - 1 }),
      limits: fc
        .uniqueArray(limit, { minLength: 1, maxLength: MAX_WINDOWS, selector: ({ window }) => window })
        .map((limits) => limits.sort((a, b) => a.window - b.window)),
    },
    { requiredKeys: ['name', 'value'], noNullPrototype: true },
  );
}

test.serial('arbitrary names and states survive import at one node and export at another', async (t) => {
  const [a, b] = await machines(t, 3);
  const file = await fileWith(t, '');
  const expected = new Map<string, CounterRecord>([['a', { name: 'a', value: '5' }]]);
  const sorted = (records: Iterable<CounterRecord>) =>
    [...records].sort((x, y) => compareNames(x.name, y.name));
  const anyRecords = fc.uniqueArray(anyRecord(Date.now()), { selector: ({ name }) => name, minLength: 10 });
  await fc.assert(
    fc.asyncProperty(anyRecords, fc.boolean(), async (records, overwrite) => {
      await writeFile(file, await backupOf(sorted(records)));
      await restore(file, a.address, overwrite ? { overwrite } : {});
      for (const record of records)
        if (overwrite || !expected.has(record.name)) expected.set(record.name, record);
      await exportCounters({ node: b.address, output: file });
      t.deepEqual(await recordsIn(await readFile(file, 'utf8')), sorted(expected.values()));
    }),
    { numRuns: 12 },
  );
});

test.serial('a counter or a window that expired since the backup is not restored', async (t) => {
  const { port, service } = await serve(t);
  const past = Date.now() - 1;
  const records = [
    { name: 'gone', value: '1', expiresAt: past },
    { name: 'kept', value: '2', limits: [{ window: HOUR, used: '2', resetsAt: past }] },
  ];
  const result = await restore(await fileWith(t, await backupOf(records)), `127.0.0.1:${port}`);
  t.deepEqual(result, { ...NONE, counters: 2, created: 1, expired: 1 });
  t.is(service.calls.length, 1);
  t.regex(service.calls.join(), /^step kept .*"spent":\[\]/);
});

/** A load balancer that rotates through `nodes`, and loses the first response. */
async function balancer(t: ExecutionContext, nodes: readonly string[]): Promise<string> {
  let requests = 0;
  const server = createServer(async (request, response) => {
    requests += 1;
    const url = `http://${nodes[requests % nodes.length]}${request.url}`;
    const headers = { accept: `${request.headers.accept}` };
    const upstream = await fetch(url, { method: 'POST', headers, body: await text(request) });
    if (requests === 1) response.writeHead(502, { 'Content-Type': 'text/html' }).end('<html>');
    else response.writeHead(upstream.status).end(await upstream.text());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test.serial('an import through a load balancer retries a lost response without counting twice', async (t) => {
  const [a, b] = await machines(t, 3);
  const file = await fileWith(t, await backupOf([{ name: 'b', value: '100' }]));
  t.deepEqual(await restore(file, await balancer(t, [a.address, b.address])), {
    ...NONE,
    counters: 1,
    skipped: 1,
  });
  t.regex(printed.join('\n'), /Some requests were retried.*\nAll skipped counters match the backup/);
  t.is(await a.ask('/counter/b/consistent_value'), '200 100');
});

const TWO = await backupOf([
  { name: 'a', value: '1' },
  { name: 'b', value: '2' },
]);

test.serial('after a partial failure, only the counters without an outcome are sent again', async (t) => {
  const stored = stubService();
  const { port, service } = await serve(t, {
    apply: (name, step, key, done) =>
      service.calls.length === 2 ? done({ type: 'unknown' }) : stored.apply(name, step, key, done),
  });
  t.deepEqual(await restore(await fileWith(t, TWO), `127.0.0.1:${port}`), {
    ...NONE,
    counters: 2,
    created: 2,
  });
  t.deepEqual(
    service.calls.map((call) => call.split(' ')[1]),
    ['a', 'b', 'b'],
  );
});

test.serial(
  'an import that fails after its first write does not claim that nothing was changed',
  async (t) => {
    const responses = [
      [520, '{"counters":[{"name":"a","outcome":"created"},{"name":"b","outcome":"unavailable"}]}'],
    ] as [number, string][];
    const server = createServer((_, response) => {
      const [status, body] = responses.shift() ?? [403, 'not allowed'];
      response.writeHead(status).end(body);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close().closeAllConnections());
    const [file, node] = [await fileWith(t, TWO), `127.0.0.1:${(server.address() as AddressInfo).port}`];
    t.like(await t.throwsAsync(restore(file, node)), { kind: 'unknown' });
    t.false('kind' in (await t.throwsAsync(restore(file, node), { message: 'not allowed' })));
  },
);

test.serial('a truncated backup is rejected before anything is written, from a file or a pipe', async (t) => {
  const { port, service } = await serve(t);
  const node = `127.0.0.1:${port}`;
  const piped = (input: string) => {
    const running = promisify(execFile)(process.execPath, [
      LAUNCHER,
      'import',
      '-',
      '--list-skipped',
      '--node',
      node,
    ]);
    running.child.stdin?.end(input);
    return running;
  };
  const many = Array.from({ length: 1_500 }, (_, at) => ({ name: `${10_000 + at}`, value: '1' }));
  const truncated = (await backupOf(many)).replace(/.*\n$/, '');
  await t.throwsAsync(restore(await fileWith(t, truncated), node), { message: /the backup is truncated/ });
  await t.throwsAsync(piped(truncated), { code: 1, message: /stdin: the backup is truncated/ });
  t.deepEqual(await restore(await fileWith(t, TWO), node, { check: true }), { counters: 2 });
  t.deepEqual(service.calls, []);

  service.increment('b', 7n, () => {});
  t.is((await piped(TWO)).stdout, '{"name":"b","value":"2","existing":{"name":"b","value":"7"}}\n');
  const listed = service.list(null, 10);
  t.deepEqual(listed.type === 'page' && listed.values.find(([name]) => name === 'a')?.[1].total, 1n);
});
