import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { importCounters } from '../../src/commands/import.ts';
import { ProcessCluster } from '../cluster/processes.ts';
import { serve } from '../http/harness.ts';
import { machines } from '../service/machines.ts';
import { quorate } from './quorate.ts';

const COUNTERS = 2_500;

test.serial('an import that is cut off goes on where it was, and adds each value once', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-import-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [first, second] = cluster.nodes;
  if (first === undefined || second === undefined) throw new RangeError('too few nodes');
  t.is((await second.ask('POST', '/counter/0', '1')).body, '1');

  const file = join(directory, 'counters.ndjson');
  const names = Array.from({ length: COUNTERS }, (_, at) => String(at));
  const lines = names.map((name) => JSON.stringify({ name, value: `${name}000` }));
  await writeFile(file, `${['{"consistency":"local"}', ...lines].join('\n')}\n`);
  const running = quorate('import', file, '--node', first.node);
  // The node crashes in the midst of it.
  while ((await second.ask('GET', '/counter/1500/consistent_value')).body === '0');
  await first.end('SIGKILL');
  await first.start();
  const { code, errors } = await running;
  t.is(code, 0, errors);
  t.regex(errors, /2500 counters are imported/);

  const again = await quorate('import', file, '--json', '--node', first.node);
  t.is(again.errors, '2500 counters are imported. 2500 of them had been added before.\n');
  t.deepEqual(JSON.parse(again.output), { counters: COUNTERS, before: COUNTERS });
  const elsewhere = await quorate('import', file, '--node', second.node);
  t.is(elsewhere.code, 1);
  t.true(elsewhere.errors.includes(`was imported through ${first.node}`), elsewhere.errors);

  const { output } = await quorate('export', '--json', '--node', second.node);
  const values = new Map(
    output
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line))
      .map(({ name, value }) => [name, value]),
  );
  t.deepEqual(
    values,
    new Map([...names.toSorted().map((name) => [name, name === '0' ? '1' : `${name}000`] as const)]),
  );
});

test('a line that is no counter is named before anything is added', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-import-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const { port, service } = await serve(t);
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, '{"name":"a","value":"1"}\n{"name":"b","value":"1.5"}\n');
  const { code, errors } = await quorate('import', file, '--node', `127.0.0.1:${port}`);
  t.is(code, 1);
  t.is(errors, `quorate: ${file}, line 2: expected {"name": "…", "value": "…"}\n`);
  t.deepEqual(service.calls, []);
});

test('an import that fails on its way does not claim that nothing was changed', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-import-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const { port, service } = await serve(t);
  const { import: take } = service;
  service.import = (request, done) => {
    if (request.counters.length > 0) throw new Error('broken');
    take(request, done);
  };
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, '{"name":"a","value":"1"}\n');
  t.like(await t.throwsAsync(importCounters(file, `127.0.0.1:${port}`)), { kind: 'unknown' });
});

test('a pipe is refused: it would be empty after the check of its lines', async (t) => {
  const { port } = await serve(t);
  await t.throwsAsync(importCounters('/dev/null', `127.0.0.1:${port}`), {
    message: /^\/dev\/null is no regular file/,
  });
});

test('a node that has taken nothing is not remembered', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-import-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const { port, service } = await serve(t);
  service.import = () => {
    throw new Error('broken');
  };
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, '{"name":"a","value":"1"}\n');
  await t.throwsAsync(importCounters(file, `127.0.0.1:${port}`));
  t.deepEqual(await readdir(directory), ['counters.ndjson']);
});

test('an import does not go on at a node that has lost its disk', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-import-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const [a, b, c] = await machines(t, 3);
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, '{"name":"a","value":"1"}\n');
  await importCounters(file, c.address);
  await c.startOn();
  t.regex(await a.configure([a, b, c]), /^200/);
  await t.throwsAsync(importCounters(file, c.address), { message: /another node is there now/ });
  t.is(await a.ask('/counter/a/consistent_value'), '200 6');
});
