import assert from 'node:assert';
import { execFile } from 'node:child_process';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { exportCounters } from '../../../src/app/cli/export.ts';
import { REQUESTS_IN_FLIGHT } from '../../../src/app/cli/import/restorer.ts';
import { type ImportOptions, importCounters } from '../../../src/app/cli/import.ts';
import {
  COUNTERS_PER_IMPORT,
  MAX_METERS,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_TIME_MS,
  MAX_WINDOW_MS,
} from '../../../src/base/limits.ts';
import { compareNames } from '../../../src/consensus/register/name-order.ts';
import type { Result } from '../../../src/service/api/execute.ts';
import {
  type BackupRecord,
  type CounterRecord,
  isEntry,
  MAX_IMPORT_DIGITS,
} from '../../../src/service/backup/records.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { eventually } from '../../../testbed/cluster/processes.ts';
import { type Machine, machinesInRealTime } from '../../consensus/membership/machines.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { responding } from '../node/test-service.ts';
import { backupOf, fileWith, HOLD, RESPONSE, recordsIn } from './backups.ts';

const HOUR = 3_600_000;

/** The commands run in this process, so the tests are serial and share the console. */
let printed: string[] = [];
console.log = console.error = (line: string) => void printed.push(line);

async function restore(file: string, node: string, options: Partial<ImportOptions> = {}) {
  printed = [];
  const code = await importCounters(file, { node: [node], json: true, ...options });
  const report = JSON.parse(printed.at(-1) ?? '');
  assert.equal(code, report.conflicts > 0 ? 4 : 0);
  return report;
}

const OUTCOMES = { created: 0, overwritten: 0, skipped: 0, expired: 0 };
const NONE = { ...OUTCOMES, conflicts: 0, entries: { total: 0, ...OUTCOMES } };

async function recordsOf({ address }: Machine) {
  return recordsIn(await (await fetch(`http://${address}/export`)).text());
}

test('a restore keeps spent quota and TTLs, and never adds to an existing counter', async (t) => {
  const [old, other, , fresh] = await machinesInRealTime(t, 3);
  await fresh.configure([fresh]);
  await old.ask('/counter/login?max=3&window=1h', '3');
  await old.ask('/counter/quota?limit=10/1d', '8');
  const file = await fileWith(t, '');
  await exportCounters({ node: [other.address], output: file });

  await fresh.ask('/counter/a', '3');
  t.deepEqual(await restore(file, fresh.address), {
    ...NONE,
    counters: 3,
    created: 2,
    skipped: 1,
    conflicts: 1,
  });
  t.regex(printed.join('\n'), / {2}"a" is 3 in the cluster but 5 in the backup\n.* skipped with their keys/);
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
  t.deepEqual(await recordsOf(fresh), await recordsOf(old));
  t.deepEqual(await restore(file, old.address), { ...NONE, counters: 3, skipped: 3 });
  t.deepEqual(await readdir(dirname(file)), ['counters.ndjson']);
});

test('an expired counter keeps its closed calendar period through a restore and an export', async (t) => {
  const [first, , , second] = await machinesInRealTime(t, 3);
  await second.configure([second]);
  const [calendar, ends] = ['month/1/America/Vancouver', Date.now() - HOUR];
  const limits = [{ calendar, used: '9', startedAt: ends - HOUR, resetsAt: ends }];
  const expired = ['a', 'b'].map(
    (name): CounterRecord => ({ name, value: '9', expiresAt: ends, expiry: 'idle', limits }),
  );
  const file = await fileWith(t, await backupOf(expired));
  t.like(await restore(file, first.address, { overwrite: true }), { expired: 2 });
  await exportCounters({ node: [first.address], output: file });
  t.like(await restore(file, second.address), { created: 1, expired: 1 });
  t.deepEqual(await recordsOf(second), [
    { name: 'a', value: '5' },
    { name: 'b', value: null, limits: [{ calendar, used: '0', startedAt: ends, resetsAt: ends }] },
  ]);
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
        .uniqueArray(limit, { minLength: 1, maxLength: MAX_METERS, selector: ({ window }) => window })
        .map((limits) => limits.sort((a, b) => a.window - b.window)),
    },
    { requiredKeys: ['name', 'value'], noNullPrototype: true },
  );
}

test('arbitrary names and states survive import at one node and export at another', async (t) => {
  const [a, b] = await machinesInRealTime(t, 3);
  const file = await fileWith(t, '');
  const expected = new Map<string, CounterRecord>([['a', { name: 'a', value: '5' }]]);
  const sorted = (records: Iterable<CounterRecord>) =>
    [...records].sort((x, y) => compareNames(x.name, y.name));
  const anyRecords = fc.uniqueArray(anyRecord(Date.now()), { selector: ({ name }) => name, minLength: 10 });
  await fc.assert(
    fc.property(anyRecords, fc.boolean(), async (records, overwrite) => {
      await writeFile(file, await backupOf(sorted(records)));
      await restore(file, a.address, overwrite ? { overwrite } : {});
      for (const record of records)
        if (overwrite || !expected.has(record.name)) expected.set(record.name, record);
      await exportCounters({ node: [b.address], output: file });
      t.deepEqual(await recordsIn(await readFile(file, 'utf8')), sorted(expected.values()));
    }),
    { numRuns: 12 },
  );
});

test('a counter, a window or a key that expired since the backup is not restored', async (t) => {
  const { port, service } = await serve(t);
  const past = service.now - 1;
  const records = [
    { name: 'gone', value: '1', expiresAt: past },
    { name: 'kept', value: '2', limits: [{ window: HOUR, used: '2', resetsAt: past }] },
    { ...RESPONSE, expiresAt: past },
  ];
  const result = await restore(await fileWith(t, await backupOf(records, 7)), `127.0.0.1:${port}`);
  t.deepEqual(result, {
    ...NONE,
    counters: 2,
    created: 1,
    expired: 1,
    entries: { ...OUTCOMES, total: 1, expired: 1 },
  });
  // The horizon covers the entry that was left out.
  t.deepEqual(service.calls.toSpliced(1, 2), ['horizon 7', `horizon ${past}`]);
  t.regex(service.calls[2] ?? '', /^step kept .*"meters":\[\]/);
});

interface Call {
  readonly method: string;
  readonly path: string;
  readonly body?: string;
  readonly key?: string;
}

/** Returns the status and the body as one string. */
async function send({ address }: Machine, { method, path, body, key }: Call): Promise<string> {
  const headers = key === undefined ? {} : { 'Idempotency-Key': key };
  const response = await fetch(`http://${address}/counter/${path}`, { method, headers, body: body ?? null });
  return `${response.status} ${await response.text()}`;
}

async function stateOf({ address }: Machine, name: string) {
  const headers = { Accept: 'application/json' };
  const response = await fetch(`http://${address}/counter/${name}/consistent_value`, { headers });
  const { value, held } = (await response.json()) as { value: string; held: string };
  return { value: Number(value), held: Number(held) };
}

/** Three nodes, and two that form a new cluster. */
async function twoClusters(t: ExecutionContext) {
  const [a, b, c, d, e] = await machinesInRealTime(t, 3);
  for (const node of [d, e]) await node.configure([d, e]);
  for (const node of [d, e]) await node.says('/readyz', /2 of 2/);
  return { old: [a, b, c] as const, fresh: [d, e] as const };
}

/** The requests of one round of a client. They add 1 to `k` and 2 to `kh`, and leave 5 held on `kh`. */
function round(id: string): Call[] {
  return [
    // The entries of these two counters interleave, because one name is a prefix of the other.
    { method: 'POST', path: 'k', body: '1', key: id },
    { method: 'PUT', path: `kh/holds/${id}?ttl=1h&limit=1000000/1h`, body: '3' },
    { method: 'PUT', path: `kh/holds/${id}-open?ttl=2h`, body: '5' },
    { method: 'POST', path: `kh/holds/${id}/commit`, body: '2' },
  ];
}

test('after a restore of a backup that was taken under load, every retry counts exactly once', async (t) => {
  const { old, fresh } = await twoClusters(t);
  const log: { readonly call: Call; readonly answer: string }[] = [];
  let isRunning = true;
  const clients = Array.from({ length: 9 }, async (_, client) => {
    const calls: Call[] = [];
    for (let at = 0; isRunning; at += 1) {
      for (const call of round(`${client}-${at}`)) {
        calls.push(call);
        log.push({ call, answer: await send(old[client % 3] as Machine, call) });
      }
    }
    return calls;
  });
  await eventually('the clients are running', async () => log.length > 100 || null);
  const backups = [];
  // One of them leads, one is in its quorum, and one gets only advances.
  for (const { address } of old) {
    const [acknowledged, output] = [log.length, await fileWith(t, '')];
    await exportCounters({ node: [address], output });
    backups.push({ acknowledged, output });
  }
  isRunning = false;
  const sent = await Promise.all(clients);
  t.true(log.every(({ answer }) => answer.startsWith('200')));

  for (const { acknowledged, output } of backups) {
    const records = await recordsIn(await readFile(output, 'utf8'));
    const entries = records.filter(isEntry);
    const holds = (status: string) => entries.flatMap(({ hold }) => (hold?.status === status ? hold : []));
    const [k, kh] = records.slice(1) as CounterRecord[];
    t.is(Number(k?.value), entries.filter(({ name }) => name === 'k').length);
    t.is(Number(kh?.value), 2 * holds('committed').length);
    t.is(
      kh?.holds?.groups.reduce((sum, { count }) => sum + count, 0),
      holds('held').length,
    );
    t.true(Number(k?.value) >= log.slice(0, acknowledged).filter(({ call }) => call.path === 'k').length);
  }

  const [{ acknowledged, output }] = backups as [(typeof backups)[number]];
  t.like(await restore(output, fresh[0].address), { created: 3, conflicts: 0 });
  t.like(await restore(output, fresh[1].address), { skipped: 3, conflicts: 0, entries: { created: 0 } });
  const retried = new Map<Call, string>();
  await Promise.all(
    sent.map(async (calls, client) => {
      for (const call of calls) retried.set(call, await send(fresh[client % 2] as Machine, call));
    }),
  );
  for (const { call, answer } of log.slice(0, acknowledged)) if (call.key) t.is(retried.get(call), answer);
  const rounds = log.length / 4;
  t.deepEqual(await stateOf(fresh[0], 'k'), { value: rounds, held: 0 });
  t.deepEqual(await stateOf(fresh[1], 'kh'), { value: 2 * rounds, held: 5 * rounds });
  t.regex(
    await fresh[0].ask('/counter/kh/quota?limit=1000000/1h'),
    new RegExp(`^200 ${1_000_000 - 2 * rounds}$`),
  );
});

test('a restore keeps calendar windows, buckets, rejections, and the keys of deleted counters', async (t) => {
  const { old, fresh } = await twoClusters(t);
  const keyed: Call[] = [
    { method: 'POST', path: 'plan?limit=10/year&zone=Europe/Berlin&expire=1h', body: '8', key: 'first' },
    { method: 'POST', path: 'plan?limit=10/year&zone=Europe/Berlin', body: '3', key: 'rejected' },
    { method: 'POST', path: 'bucket?rate=1/1d&burst=2', body: '2', key: 'burst' },
    { method: 'POST', path: 'gone', body: '7', key: 'deleted' },
  ];
  const answers = [];
  for (const call of keyed) answers.push((await send(old[0], call)).slice(0, 16));
  await send(old[0], { method: 'DELETE', path: 'gone' });
  await send(old[0], { method: 'PUT', path: 'stock/holds/cart?max=10&ttl=1h', body: '6' });
  const output = await fileWith(t, '');
  await exportCounters({ node: [old[1].address], output });
  t.like(await restore(output, fresh[0].address), {
    counters: 4,
    created: 4,
    entries: { total: 5, created: 5 },
  });
  t.like(await restore(output, fresh[0].address), { skipped: 4, conflicts: 0, entries: { skipped: 5 } });

  for (const [at, call] of keyed.entries())
    t.is((await send(fresh[1], call)).slice(0, 16), answers[at] as string);
  t.is(await fresh[1].ask('/counter/gone/consistent_value'), '200 0');
  t.regex(await fresh[1].ask('/counter/plan?limit=10/year&zone=Europe/Berlin', '3'), /^409/);
  t.regex(await fresh[1].ask('/counter/bucket?rate=1/1d&burst=2', '1'), /^409/);
  t.regex(await fresh[1].ask('/counter/stock?max=10', '5'), /^409/);
  t.regex(await send(fresh[1], { method: 'DELETE', path: 'stock/holds/cart' }), /^200/);
  t.is(await fresh[1].ask('/counter/stock?max=10', '5'), '200 5');
});

test('an all-or-nothing request keeps its decision after a restore', async (t) => {
  const [a, b] = await machinesInRealTime(t, 1);
  const charge = async ({ address }: Machine, key: string) => {
    const body = JSON.stringify({ counters: ['team', 'user'].map((name) => ({ name, amount: 6, max: 10 })) });
    const headers = { 'Idempotency-Key': key };
    return (await fetch(`http://${address}/counters?all`, { method: 'POST', headers, body })).status;
  };
  t.deepEqual([await charge(a, 'first'), await charge(a, 'second')], [200, 409]);
  await send(a, { method: 'PUT', path: 'team', body: '1' });
  await send(a, { method: 'PUT', path: 'user', body: '1' });
  const output = await fileWith(t, '');
  await exportCounters({ node: [a.address], output });
  await b.configure([b]);
  await restore(output, b.address);
  t.deepEqual([await charge(b, 'first'), await charge(b, 'second')], [200, 409]);
  t.deepEqual(await stateOf(b, 'team'), { value: 1, held: 0 });
});

test('a hold is live after a restore only if its counter includes it', async (t) => {
  const [a, b] = await machinesInRealTime(t, 1);
  const hold = (id: string) => send(a, { method: 'PUT', path: `stock/holds/${id}?max=10&ttl=1d`, body: '4' });
  const statusesAt = (node: Machine) =>
    Promise.all(
      ['first', 'second'].map(async (id) =>
        (await node.ask(`/counter/stock/holds/${id}`)).replace(/\{.*"status":"(\w+)".*/, '$1'),
      ),
    );
  const [early, late] = [await fileWith(t, ''), await fileWith(t, '')];
  await hold('first');
  await exportCounters({ node: [a.address], output: early });
  await hold('second');
  await exportCounters({ node: [a.address], output: late });
  await a.ask('/counter/stock/holds/first/commit', '');

  // The commit is undone along with the counter, and the later hold has left its group.
  t.like(await restore(early, a.address, { overwrite: true }), { entries: { overwritten: 1 } });
  t.deepEqual(await statusesAt(a), ['200 held', '200 expired']);
  t.deepEqual(await stateOf(a, 'stock'), { value: 0, held: 4 });

  await b.configure([b]);
  await restore(early, b.address);
  t.like(await restore(late, b.address), { conflicts: 1, entries: { created: 0, skipped: 2 } });
  t.deepEqual(
    (await statusesAt(b)).map((status) => status.slice(0, 3)),
    ['200', '404'],
  );
});

/** A node with a clock that the test controls. */
async function nodeAt(t: ExecutionContext, now = Date.now()) {
  const clock = { now };
  const { port } = await serve(t, { clock });
  const request = async (method: string, path: string, body?: string, headers = {}) =>
    (await ask(port, method, path, { headers, ...(body !== undefined && { body }) })).text;
  return {
    clock,
    request,
    address: `127.0.0.1:${port}`,
    backUp: async () => recordsIn(await request('GET', '/export')),
    liveHolds: async (name: string) =>
      JSON.parse(await request('GET', `/counter/${name}/holds`)).holds.map(({ id }: { id: string }) => id),
  };
}

async function fileOf(t: ExecutionContext, records: readonly BackupRecord[]): Promise<string> {
  return fileWith(t, await backupOf(records));
}

for (const when of ['before', 'after']) {
  test(`--overwrite does not reopen a hold or a sequence whose counter expired ${when} the backup`, async (t) => {
    const { clock, request, address, backUp } = await nodeAt(t);
    const time = clock.now.toString(16).padStart(12, '0');
    const sequence = `${time.slice(0, 8)}-${time.slice(8)}-7000-8000-000000000000`;
    const add = (number: number, query = '') =>
      request('POST', `/counter/job${query}`, '1', { 'Idempotency-Sequence': `${sequence}/${number}` });
    await add(1, '?expire=3s');
    await request('PUT', '/counter/job/holds/h?max=10&ttl=3s', '4');
    if (when === 'before') clock.now += 10_000;
    const file = await fileOf(t, await backUp());
    clock.now += 10_000;
    const writeOnce = async () => {
      await request('POST', '/counter/job/holds/h/commit');
      await add(2);
      t.is(await request('GET', '/counter/job/consistent_value'), '5');
    };

    await writeOnce();
    await restore(file, address, { overwrite: true });
    await writeOnce();
    t.regex(printed.join('\n'), /Read 2 keys and holds: 0 created, 0 overwritten, 2 skipped/);
  });
}

test('--overwrite ends a hold that ended in the backup, even if its counter has expired', async (t) => {
  const old = await nodeAt(t);
  const fresh = await nodeAt(t, old.clock.now);
  await old.request('PUT', '/counter/job/holds/h?max=10&ttl=3s&expire=3s', '4');
  await restore(await fileOf(t, await old.backUp()), fresh.address);
  await old.request('POST', '/counter/job/holds/h/commit');
  for (const { clock } of [old, fresh]) clock.now += 20_000;
  await restore(await fileOf(t, await old.backUp()), fresh.address, { overwrite: true });
  await fresh.request('POST', '/counter/job/holds/h/commit');
  t.is(await fresh.request('GET', '/counter/job/consistent_value'), '0');
});

function accountWith(amount: string, expiresAt?: number) {
  return {
    grants: [{ tag: 1, amount, used: '0', revoked: '0', taken: '0', ...(expiresAt && { expiresAt }) }],
    runs: [],
  };
}

/** A customer in the backup, and what the cluster has instead. */
const DIFFERENCES: Record<string, Partial<CounterRecord>> = {
  'one call': { value: '1' },
  'only a plan': { value: null, assignment: 'plan=free' },
  'another plan': { value: '9', assignment: 'plan=free' },
  'no credits': { value: '9', assignment: 'plan=pro' },
  'credits that expire': {
    value: '9',
    assignment: 'plan=pro',
    account: accountWith('5', Date.UTC(2100, 0)),
  },
};

for (const [what, existing] of Object.entries(DIFFERENCES))
  test(`a counter that has ${what} fails the import, and gets nothing from the backup`, async (t) => {
    const { address, backUp } = await nodeAt(t);
    await restore(await fileOf(t, [{ name: 'a', value: null, ...existing }]), address);
    const before = await backUp();
    const customer = { name: 'a', value: '9', assignment: 'plan=pro', account: accountWith('5') };
    const file = await fileOf(t, [customer, HOLD, RESPONSE]);
    t.like(await restore(file, address), { conflicts: 1, entries: { created: 0, skipped: 2 } });
    t.deepEqual(await backUp(), before);
  });

test('repeating an import finishes it', async (t) => {
  const old = await nodeAt(t);
  const fresh = await nodeAt(t, old.clock.now);
  await old.request('PUT', '/counter/a/holds/h?max=10&ttl=1h', '4');
  const records = await old.backUp();
  await restore(await fileOf(t, records.slice(0, 1)), fresh.address);
  t.like(await restore(await fileOf(t, records), fresh.address), { conflicts: 0, entries: { created: 1 } });
  t.deepEqual(await fresh.liveHolds('a'), ['h']);
});

test('the warning about a skipped counter names credits as a possible difference', async (t) => {
  const { address } = await nodeAt(t);
  for (const left of ['107', '100'])
    await restore(await fileOf(t, [{ name: 'a', value: '1', account: accountWith(left) }]), address);
  t.regex(printed.join('\n'), /"a" has different credits/);
});

test('a hold whose counter is not in the backup does not take over a reservation', async (t) => {
  const old = await nodeAt(t);
  const fresh = await nodeAt(t, old.clock.now);
  await old.request('PUT', '/counter/a/holds/h?max=10&ttl=1h', '4');
  for (const record of await old.backUp()) await restore(await fileOf(t, [record]), fresh.address);
  t.deepEqual(await fresh.liveHolds('a'), []);
});

test('a hold follows its own counter, even if other counters sort between them', async (t) => {
  const old = await nodeAt(t);
  const fresh = await nodeAt(t, old.clock.now);
  // The ID of a hold's entry starts with "h".
  const between = Array.from({ length: 2 * COUNTERS_PER_IMPORT }, (_, at) => `a1${10_000 + at}`);
  const names = ['a', 'a1', between[COUNTERS_PER_IMPORT - 3] as string, 'b'];
  await restore(
    await fileOf(
      t,
      between.map((name) => ({ name, value: '1' })),
    ),
    old.address,
  );
  for (const name of names) await old.request('PUT', `/counter/${name}/holds/h?ttl=1h`, '4');
  const records = await old.backUp();
  const differing = { ...(records[1] as CounterRecord), value: '1' };
  await restore(await fileOf(t, [differing]), fresh.address);
  t.like(await restore(await fileOf(t, records), fresh.address), {
    conflicts: 1,
    entries: { created: names.length - 1 },
  });
  for (const name of names) t.deepEqual(await fresh.liveHolds(name), name === differing.name ? [] : ['h']);
});

test('an import warns if it brings back a counter whose holds the cluster still has', async (t) => {
  const [a, b] = await machinesInRealTime(t, 1);
  await b.configure([b]);
  for (const node of [a, b]) await send(node, { method: 'PUT', path: 'stock/holds/cart?ttl=1d', body: '4' });
  await a.ask('/counter/stock/holds/cart/commit', '');
  const file = await fileWith(t, '');
  await exportCounters({ node: [a.address], output: file });
  await restore(file, a.address);
  t.notRegex(printed.join('\n'), /Warning/);

  await fetch(`http://${b.address}/counter/stock`, { method: 'DELETE' });
  t.like(await restore(file, b.address), { skipped: 0, entries: { skipped: 1 } });
  t.regex(printed.join('\n'), /Warning: .* holds .* count again, .* stays reserved .* --overwrite/);
});

test('a restored horizon keeps a forgotten sequence from counting again, even after a restart', async (t) => {
  const { fresh } = await twoClusters(t);
  const time = Date.now().toString(16).padStart(12, '0');
  const sequence = `${time.slice(0, 8)}-${time.slice(8)}-7000-8000-000000000000/1`;
  // The old cluster's clocks were a day ahead for a while.
  await restore(await fileWith(t, await backupOf([], Date.now() + 24 * HOUR)), fresh[0].address);
  for (const node of fresh) await node.stop();
  for (const node of fresh) t.true(node.disk.shared.acks.horizon > Date.now());
  for (const node of fresh) await node.start();
  await fresh[1].says('/readyz', /^200/);
  const request = { method: 'POST', body: '1', headers: { 'Idempotency-Sequence': sequence } };
  t.regex(await (await fetch(`http://${fresh[1].address}/counter/c`, request)).text(), /too old/);
});

/** A load balancer that rotates through `nodes`, and loses the response to the first records. */
async function balancer(t: ExecutionContext, nodes: readonly string[]): Promise<string> {
  let requests = 0;
  const server = createServer(async (request, response) => {
    requests += 1;
    const url = `http://${nodes[requests % nodes.length]}${request.url}`;
    const headers = { accept: `${request.headers.accept}` };
    const upstream = await fetch(url, { method: 'POST', headers, body: await text(request) });
    if (requests === 2) response.writeHead(502, { 'Content-Type': 'text/html' }).end('<html>');
    else response.writeHead(upstream.status).end(await upstream.text());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('an import through a load balancer retries a lost response without counting twice', async (t) => {
  const [a, b] = await machinesInRealTime(t, 3);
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

test('after a partial failure, only the counters without an outcome are sent again', async (t) => {
  const { port, service } = await serve(t, {
    intercept: responding((): Result | null => (service.calls.length === 5 ? { type: 'unknown' } : null)),
  });
  t.deepEqual(await restore(await fileWith(t, TWO), `127.0.0.1:${port}`), {
    ...NONE,
    counters: 2,
    created: 2,
  });
  t.deepEqual(
    service.calls.flatMap((call) => (call.startsWith('consistentValue') ? [] : call.split(' ')[1])),
    ['0', 'a', 'b', 'b', '0'],
  );
});

test('an import that fails after its first write does not claim that nothing was changed', async (t) => {
  const responses = [
    [200, '{}'],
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
});

test('an import that gives up names the node that may still write', async (t) => {
  let isInDoubt = false;
  const server = createServer(async (request, response) => {
    if (!(await text(request)).includes('counters')) response.end('{}');
    else if (isInDoubt) response.writeHead(403).end('not allowed');
    else {
      isInDoubt = true;
      response.destroy();
    }
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close().closeAllConnections());
  const node = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await t.throwsAsync(restore(await fileWith(t, TWO), node, { overwrite: true }), {
    message: new RegExp(`${node} may still apply a part of it, which would overwrite newer writes`),
  });
});

interface Held {
  readonly body: { counters?: CounterRecord[]; entries?: BackupRecord[] };
  readonly response: ServerResponse;
  respond(outcome: string): void;
}

/** A node that responds to records only when the test says so. `next` resolves with their requests in the order of arrival. */
async function holdingNode(t: ExecutionContext) {
  const arrivals = new PassThrough({ objectMode: true });
  const server = createServer(async (request, response) => {
    const body: Held['body'] = JSON.parse((await text(request)) || '{}');
    const respond = (outcome: string) => {
      const counters = (body.counters ?? body.entries ?? []).map(({ name }) => ({ name, outcome }));
      response.end(JSON.stringify({ counters }));
    };
    if ((body.counters ?? body.entries) === undefined) respond('');
    else arrivals.write({ body, response, respond });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close().closeAllConnections());
  const requests = arrivals[Symbol.asyncIterator]();
  const next = async (): Promise<Held> => (await requests.next()).value;
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, next };
}

const countersFor = (requests: number) =>
  Array.from({ length: requests * COUNTERS_PER_IMPORT }, (_, at) => ({ name: `${10_000 + at}`, value: '1' }));
const firstOf = ({ body }: Held) => Number(body.counters?.[0]?.name);

test('requests overlap, but an entry waits for the outcome of its own counter', async (t) => {
  const { address, next } = await holdingNode(t);
  const counters = countersFor(REQUESTS_IN_FLIGHT);
  const holds = [counters[0], counters.at(-1)].map((counter) => ({ ...HOLD, name: counter?.name as string }));
  const importing = restore(await fileOf(t, [...counters, ...holds]), address);
  const held: Held[] = [];
  while (held.length < REQUESTS_IN_FLIGHT) held.push(await next());
  // The last request is answered first, and only its counters have expired.
  for (const [at, { respond }] of held.sort((a, b) => firstOf(b) - firstOf(a)).entries())
    respond(at === 0 ? 'expired' : 'created');
  const sent = [await next(), await next()];
  for (const { respond } of sent) respond('created');
  const groups = sent
    .flatMap(({ body }) => body.entries ?? [])
    .filter(isEntry)
    .map(({ name, hold }) => [name, hold?.status === 'held' && hold.group > 0]);
  t.deepEqual(groups.sort(), [
    [holds[0]?.name, true],
    [holds[1]?.name, false],
  ]);
  t.like(await importing, { expired: COUNTERS_PER_IMPORT, entries: { created: 2 } });
});

test('a response to an earlier request does not rule out that a node applies a lost one', async (t) => {
  const { address, next } = await holdingNode(t);
  const importing = restore(await fileOf(t, countersFor(2)), address, { overwrite: true });
  const [lost, earlier] = [await next(), await next()];
  lost.response.destroy();
  const retry = await next();
  earlier.respond('created');
  retry.response.writeHead(403).end('not allowed');
  await t.throwsAsync(importing, { message: new RegExp(`${address} may still apply a part of it`) });
});

test('a truncated backup is rejected before anything is written, from a file or a pipe', async (t) => {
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
  t.deepEqual(await restore(await fileWith(t, TWO), node, { check: true }), {
    counters: 2,
    entries: 0,
    invalid: 0,
  });
  t.deepEqual(service.calls, []);

  service.run({ type: 'sum', counter: 'b', amount: 7n });
  const stdout = '{"name":"b","value":"2","existing":{"name":"b","value":"7"}}\n';
  t.like(await t.throwsAsync(piped(TWO)), { code: 4, stdout });
  const listed = service.list(null, 10);
  t.deepEqual(listed.type === 'page' && listed.values.find(([name]) => name === 'a')?.[1].total, 1n);
});
