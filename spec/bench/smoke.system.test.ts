/** Runs real benchmarks as briefly as possible. The figures are meaningless. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { parseResults } from '../../bench/report/line.ts';
import { requireDefaultScheduling } from '../../bench/report/machine.ts';
import { requireDisk } from '../../testbed/resources.ts';
import { fullTest } from '../extent.ts';
import { needing } from '../needs.ts';

/** The benchmarks do not run under a non-default scheduling policy or on an in-memory file system. */
function canMeasure(): boolean {
  try {
    requireDefaultScheduling();
    requireDisk();
    return true;
  } catch {
    return false;
  }
}

const measuring = needing({ 'a machine that can run benchmarks': canMeasure() }, fullTest);
const MAIN = fileURLToPath(new URL('../../bench/main.ts', import.meta.url));

function start(t: ExecutionContext, args: readonly string[], environment: NodeJS.ProcessEnv = {}) {
  const child = spawn(process.execPath, [MAIN, ...args], { env: { ...process.env, ...environment } });
  const ended = once(child, 'close').then(([code]) => Number(code));
  let said = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      said += chunk.toString();
    });
  }
  t.teardown(() => child.kill('SIGKILL'));
  return { child, ended, said: () => said };
}

/** Runs a benchmark, and returns its results and output. */
async function results(t: ExecutionContext, ...args: string[]) {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-bench-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const { ended, said } = start(t, [...args, '--results', directory]);
  t.is(await ended, 0, said());
  const files = await readdir(directory);
  const [file = ''] = files.filter((name) => name.endsWith('.jsonl'));
  t.true(files.some((name) => name.endsWith('.md')));
  return { lines: parseResults(await readFile(join(directory, file), 'utf8')), said: said() };
}

const BRIEFLY = ['--seconds', '1', '--warm-up', '0', '--burn-in', '0.2'];

measuring('a row runs with its baseline, is compared with it, and has its sum verified', async (t) => {
  const { lines, said } = await results(t, 'policy', ...BRIEFLY);
  const verified = lines.flatMap((line) =>
    line.type === 'sums' && line.acknowledged !== '0' ? line.name : [],
  );
  t.deepEqual(verified, ['with limit=', 'under a policy']);
  t.regex(said, /target at least 0\.9: [\d.]+ (not )?met .*: throughput, under a policy vs\. with limit=/);
});

measuring('load times two runs of the command beside other clients', async (t) => {
  const { said } = await results(t, 'load', '--limit', '1000', '--rate', '50', ...BRIEFLY);
  t.regex(said, /met: other clients' p99 during a load of 1,000 counters/);
});

measuring('prefixes times a ranking and a deletion beside other clients', async (t) => {
  const { said } = await results(t, 'prefixes', '--limit', '1000', '--rate', '50', ...BRIEFLY);
  for (const work of ['ranking', 'deletion'])
    t.regex(said, new RegExp(`met: other clients' p99 during a ${work} of 1,000 counters`));
});

measuring('changes times a copy, the delivery of changes and a return', async (t) => {
  const { said } = await results(t, 'changes', '--limit', '1000', '--rate', '50', ...BRIEFLY);
  t.regex(said, /met: p99 delivery of a change among 1,000 counters/);
});

measuring('survey times its tasks at two sizes, beside their baselines', async (t) => {
  const only = ['--only', 'restore-all,feed,mget,watches,reset,join,config'];
  const { lines, said } = await results(t, 'survey', ...only, '--limit', '1000', '--brief', ...BRIEFLY);
  const restore = lines.find((line) => line.type === 'task' && line.name.startsWith('restore, with'));
  t.like(restore, { via: 'command', unit: 'records', baseline: { name: 'restore' } });
  t.regex(said, /\| a join +\| node +\| +[\d,.]+ \| +[\d,.]+ \| counters\/s /);
});

measuring('with --against, the baseline of a row is the same row on the other code', async (t) => {
  const root = fileURLToPath(new URL('../..', import.meta.url));
  const { lines, said } = await results(t, 'policy', '--against', root, '--pairs', '2', ...BRIEFLY);
  t.is(lines.filter((line) => line.type === 'measurement').length, 2);
  t.is(lines.filter((line) => line.type === 'sums').length, 4);
  t.regex(said, /target at least 0\.97: [\d.]+ (not )?met .*: throughput, under a policy: this code vs\. /);
});

measuring(
  'backup compares the latency, finds an incremental file, and restores a generated chain',
  async (t) => {
    const small = ['--pairs', '1', '--interval', '1', '--rate', '200', '--limit', '1000'];
    const { lines, said } = await results(
      t,
      'backup',
      '--parts',
      'latency,size,restore',
      ...small,
      ...BRIEFLY,
    );
    t.is(lines.filter((line) => line.type === 'measurement').length, 4);
    t.is(lines.filter((line) => line.type === 'sums').length, 2);
    t.regex(
      said,
      /target at most 1\.5: [\d.]+ (not )?met .*: p99 of keyed writes, with backups vs\. without/,
    );
    t.regex(said, /target at most 300: [\d.]+ (not )?met.*: restoring 1,000 keys from 360 files/);
  },
);

test('invalid arguments exit with code 2 and an error message', async (t) => {
  for (const args of [
    ['nonsense'],
    ['latency', '--seconds', 'x'],
    ['--rate', '0'],
    ['--nonsense'],
    ['churn', '--nodes', '5'],
    ['tail', '--rows', 'new,old'],
    ['backup', '--parts', 'size,weight'],
  ]) {
    const { ended, said } = start(t, args);
    t.is(await ended, 2, args.join(' '));
    t.regex(said(), /error: /);
  }
});

measuring('an interrupted soak prints a verdict for the time it ran', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-bench-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const { child, ended, said } = start(t, ['soak', '--brief', '--seconds', '1000', '--results', directory]);
  while (!/ s: \d+\/s, /.test(said())) await once(child.stdout, 'data');
  child.kill('SIGINT');
  t.is(await ended, 0, said());
  t.regex(said(), /too short to show growth, after .* minutes and 0 faults/);
  t.regex(said(), /sums verified: \d+ acknowledged in 100 counters/);
  t.regex(said(), /the feed's consumer, whose copy is exact: changes +[1-9]/);
  for (const kind of ['idempotency keys', 'holds', 'all-or-nothing requests', 'customers with a plan'])
    t.true(said().includes(` acknowledged in 20 counters: ${kind}`), kind);
  const [plot = ''] = (await readdir(directory)).filter((name) => name.endsWith('.svg'));
  const svg = await readFile(join(directory, plot), 'utf8');
  t.deepEqual(
    svg.match(/https?:[^"]*/g),
    ['http://www.w3.org/2000/svg', 'http://www.w3.org/1999/xlink'],
    'the XML namespaces are the only URLs',
  );
});
