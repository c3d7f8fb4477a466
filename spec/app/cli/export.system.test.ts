import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test from 'ava';
import { exportCounters } from '../../../src/app/cli/export.ts';
import { EXPORTED_PER_TURN } from '../../../src/base/limits.ts';
import { SEE_RECOVERY } from '../../../src/consensus/membership/results.ts';
import { eventually, ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { exported, serve } from '../../protocols/http/harness.ts';
import { responding } from '../node/test-service.ts';
import { countersIn, fileWith, HOLD, recordsIn } from './backups.ts';

const record = (name: string, value: string) => ({ name, value });

/** Fails after enough records that the response has begun. */
function* broken() {
  for (let at = 0; at < 2 * EXPORTED_PER_TURN; at += 1) yield record(`${10_000 + at}`, '1');
  throw new Error('broken');
}

test('an interrupted export to a file starts over, and names the unreachable nodes', async (t) => {
  const { port, service } = await serve(t, {
    intercept: ({ respond }) =>
      respond(
        service.calls.length === 1
          ? exported(broken())
          : exported([record('a', '1'), HOLD], { unresponsive: ['10.0.0.3'] }),
      ),
  });
  const file = await fileWith(t, 'previous');
  const { code, errors } = await quorate('export', '--node', `127.0.0.1:${port}`, '--output', file);
  t.is(code, 0, errors);
  t.deepEqual(await recordsIn(await readFile(file, 'utf8')), [record('a', '1'), HOLD]);
  t.is(
    errors,
    'Exported 1 counter and 1 key or hold.\n10.0.0.3 did not respond in time, so the export lacks any increments that are still pending there (status 202).\n',
  );
});

test('an interrupted export to stdout fails, and has no trailer', async (t) => {
  const { port } = await serve(t, { intercept: ({ respond }) => respond(exported(broken())) });
  const { code, output, errors } = await quorate('export', '--node', `127.0.0.1:${port}`);
  t.is(code, 1);
  t.regex(errors, /was interrupted/);
  await t.throwsAsync(recordsIn(output), { code: 'truncated' });
});

test('an export waits for the state transfer after a membership change', async (t) => {
  let carriedOver = 0;
  const { port } = await serve(t, {
    configuration() {
      carriedOver += 0.25;
      return {
        actors: ['10.0.0.1'],
        epoch: 2,
        nodes: [{ address: '10.0.0.1', id: 'a', carriedOver }],
        leavers: [],
      };
    },
    intercept: responding(() =>
      carriedOver < 1 ? { type: 'unavailable', reason: 'no majority' } : exported([record('a', '1')]),
    ),
  });
  const { output, errors } = await quorate('export', '--node', `127.0.0.1:${port}`);
  t.deepEqual(await recordsIn(output), [record('a', '1')], errors);
  t.regex(errors, /^Waiting: counters are still being transferred/);
});

test('an export that fails halfway leaves the previous backup in place', async (t) => {
  const { port } = await serve(t, {
    intercept: ({ respond }) => respond(exported([record('b', '1'), record('a', '1')])),
  });
  const output = await fileWith(t, 'previous');
  await t.throwsAsync(exportCounters({ node: [`127.0.0.1:${port}`], output }), { message: /out of order/ });
  t.is(await readFile(output, 'utf8'), 'previous');
  t.deepEqual(await readdir(dirname(output)), ['counters.ndjson']);
});

test('without a majority, a surviving node can be exported whether it is running or stopped', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-export-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const cluster = await ProcessCluster.start(3, ['--read-timeout', '300ms', '--minority', 'accept']);
  t.teardown(() => cluster.dispose());
  const [first, second, third] = cluster.nodes;
  if (first === undefined || second === undefined || third === undefined)
    throw new RangeError('too few nodes');
  const large = '9'.repeat(40);
  t.is((await first.request('POST', '/counter/a', large)).status, 200);
  t.is((await first.request('POST', '/counter/b%2Fc%20%22', '1')).status, 200);
  t.is((await first.request('POST', '/counter/c?window=1h&limit=5/1m', '2')).status, 200);
  t.is((await first.request('PUT', '/counter/d/holds/job?ttl=1h', '4')).status, 200);
  const file = join(directory, 'counters.ndjson');
  const all = await quorate('export', '--node', second.node, '--output', file);
  t.is(all.code, 0, all.errors);
  const backup = await readFile(file, 'utf8');
  const [, , limited] = await countersIn(backup);
  const holds = (await recordsIn(backup)).slice(3);
  t.like(holds, [
    { name: 'd', value: null, holds: { groups: [{ up: '4' }] } },
    { name: 'd', hold: { amount: '4' } },
  ]);
  t.like(limited, { name: 'c', value: '2', limits: [{ window: 60_000, used: '2' }] });
  t.is(typeof limited?.expiresAt, 'number');
  t.deepEqual(await readdir(directory), ['counters.ndjson']);

  await Promise.all([second.stop('SIGKILL'), third.stop('SIGKILL')]);
  await eventually('the node has lost its majority', async () =>
    (await first.request('GET', '/readyz')).status === 503 ? true : null,
  );
  t.is((await first.request('POST', '/counter/b%2Fc%20%22', '4')).status, 202);
  t.is((await first.request('POST', '/counter/a2', '6')).status, 202);
  t.is((await first.request('POST', '/counter/c', '1')).status, 202);
  const none = await quorate('export', '--node', first.node);
  t.is(none.code, 1);
  t.is(none.output, '');
  t.regex(none.errors, /^quorate: too few nodes responded in time; no response from .*\n$/);
  const errors = await Promise.all([
    first.request('GET', '/readyz'),
    first.request('POST', '/counter/a?max=1', '1'),
    first.request('POST', '/config', JSON.stringify({ actors: [first.node, second.node] })),
  ]);
  const read = await quorate('get', 'a', '--timeout', '200ms', '--node', first.node);
  for (const error of [none.errors, read.errors, ...errors.map(({ body }) => body)])
    t.true(error.includes(SEE_RECOVERY), error);
  const alone = async (...source: readonly string[]) => {
    const { code, output, errors } = await quorate('export', ...source);
    t.is(code, 0, errors);
    t.regex(errors, /local data of .*, which may be stale/);
    t.regex(output, /^\{.*"consistency":"local"/);
    // The export includes pending increments (status 202).
    t.deepEqual(await recordsIn(output), [
      record('a', large),
      record('a2', '6'),
      record('b/c "', '5'),
      { ...limited, value: '3' },
      ...holds,
    ]);
  };
  await alone('--local', '--node', first.node);
  await first.stop('SIGKILL');
  await alone('--data', cluster.home(first));
  await first.start();
  t.is((await first.request('GET', '/counter/a')).body, large);
});
