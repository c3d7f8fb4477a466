/** Runs the real thing, on real processes, as short as can be. Its figures mean nothing. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { demandDisk } from '../../bench/during.ts';
import { parseResults } from '../../bench/report/line.ts';
import { demandUsualScheduling } from '../../bench/report/machine.ts';
import { slowTest } from '../extent.ts';

/** Nothing is measured where a bench would refuse to: by a batch, or on a directory in memory. */
function canMeasure(): boolean {
  try {
    demandUsualScheduling();
    demandDisk();
    return true;
  } catch {
    return false;
  }
}

const measuring = canMeasure() ? slowTest : test.serial.skip;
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

/** The lines of the one run. */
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

measuring('latency measures increments beside what bounds them, and ends with the sums', async (t) => {
  const { lines, said } = await results(
    t,
    'latency',
    '--seconds',
    '0.5',
    '--warm-up',
    '0',
    '--run-in',
    '0.2',
    '--durability',
    'disk',
  );
  const measured = lines.filter((line) => line.type === 'measurement');
  t.is(measured.length, 5);
  t.true(measured.every(({ operations, latency }) => operations > 0 && latency.p50 <= latency.max));
  t.true(lines.some((line) => line.type === 'sums' && Number(line.acknowledged) > 1));
  t.regex(said, /bar at most 1\.5: [\d.]+ (not )?met/);
  const figures = lines.filter((line) => line.type === 'figure');
  const parts = figures.filter(({ name }) => name.includes('at the leader, traced'));
  t.is(parts.length, 7);
  const [network] = parts.filter(({ name }) => name.endsWith('network'));
  t.true((network?.value ?? 0) > 0, 'the way to the other voter and back');
});

test.serial('what it does not understand ends with 2 and says why', async (t) => {
  for (const args of [
    ['nonsense'],
    ['latency', '--seconds', 'x'],
    ['--rate', '0'],
    ['--nonsense'],
    ['compare', '--nodes', '5'],
  ]) {
    const { ended, said } = start(t, args);
    t.is(await ended, 2, args.join(' '));
    t.regex(said(), /error: /);
  }
});

measuring('a soak that is told to stop ends with a verdict on what it has seen', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-bench-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const { child, ended, said } = start(t, ['soak', '--brief', '--seconds', '1000', '--results', directory]);
  while (!/ s: \d+\/s, /.test(said())) await once(child.stdout, 'data');
  child.kill('SIGINT');
  t.is(await ended, 0, said());
  t.regex(said(), /too short to tell what grows, after .* minutes and 0 faults/);
  t.regex(said(), /sums right: \d+ acknowledged in 100 counters/);
  const [plot = ''] = (await readdir(directory)).filter((name) => name.endsWith('.svg'));
  const svg = await readFile(join(directory, plot), 'utf8');
  t.deepEqual(svg.match(/https?:[^"]*/g), ['http://www.w3.org/2000/svg'], 'a name, and no outside URL');
});
