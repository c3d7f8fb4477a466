import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deserialize } from 'node:v8';
import test from 'ava';
import { fullTest } from '../extent.ts';
import { transcribe } from '../simulation/simulation.ts';
import { loadSimulation, SIMULATION_NAMES, type SimulationName } from '../simulation/table.ts';

/** Many seeds catch these mutants, so they need no pinned ones, but a run without any steps doesn't. */
const MUTANTS: Record<Exclude<SimulationName, 'placement'>, string> = {
  basic: 'batch numbers are reused after a restart',
  changes: 'the records of a node that is gone are kept',
  repair: 'a repair forgets a predecessor that may have pending increments',
  exports: 'batch numbers are reused after a restart',
  handovers: 'batch numbers are reused after a restart',
  plain: 'batch numbers are reused after a restart',
  time: 'cluster time follows the local wall clock',
  partial: 'reads wait for slow nodes',
  lifecycle: 'a purge does not raise the purge point',
  entries: 'a stored response is not marked as a replay',
  resizes: 'a rejected resize is not stored',
  scripts: 'the net effect of scripts has only their last addition',
  feed: 'the feed forgets the counters that are purged',
  runs: 'a run is acknowledged before it is durable',
  policies: 'a replayed plan change is applied again',
  usage: 'the history entry of a counter that never expires is purged',
};

const TRIES = 40;

function sim(mutant: string, directory: string, options: readonly string[]) {
  const patch = new URL('./patched.ts', import.meta.url).href;
  const main = join(import.meta.dirname, '../simulation/main.ts');
  return spawnSync(process.execPath, ['--import', patch, main, ...options], {
    env: { ...process.env, QUORATE_MUTANT: mutant, TMPDIR: directory },
    encoding: 'utf8',
  });
}

// A run of --placement has no steps to remove.
for (const name of SIMULATION_NAMES.filter((one) => one !== 'placement')) {
  (name === 'basic' ? test : fullTest)(
    `--${name}: a failure shrinks to a few steps, which fail only with the bug`,
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), 'quorate-shrinking-'));
      t.teardown(() => rmSync(directory, { recursive: true }));
      const { status, stderr } = sim(MUTANTS[name], directory, [
        `--${name}`,
        '--seeds=50',
        `--tries=${TRIES}`,
      ]);
      const [summary, from, to, invariant] =
        /Shrunk from (\d+) to (\d+) steps that also violate "(.+)"/.exec(stderr) ?? [];
      t.log(summary);
      t.is(status, 1);
      t.true(Number(to) > 0 && Number(to) <= Math.min(10, Number(from) / 2), stderr);

      const file = /--replay (.+) --messages/.exec(stderr)?.[1] ?? '';
      const replay = sim(MUTANTS[name], directory, ['--replay', file]);
      t.is(replay.status, 1);
      t.true(replay.stdout.includes(`\n${invariant}: `), replay.stdout);
      t.true(stderr.includes(replay.stdout), 'the replay must print the same run');
      const { run } = await loadSimulation(name);
      t.notThrows(() => run(deserialize(readFileSync(file)).plan));
    },
  );
}

test('pinning a plan does not change its run', async (t) => {
  for (const { draw, run, pin } of [await loadSimulation('scripts'), await loadSimulation('partial')])
    t.is(pin && run(pin(draw(1))).events, run(draw(1)).events);
});

test('a pinned request stays the same when earlier ones are removed', async (t) => {
  const lifecycle = await loadSimulation('lifecycle');
  const drawn = lifecycle.draw(1);
  const plan = lifecycle.pin?.(drawn) ?? drawn;
  const requests = plan.steps.filter(({ kind }) => kind === 'request');
  // Whether a write is a delete depends on the counter's state, but a read depends on nothing.
  const readsFrom = (first: number): string[] =>
    transcribe(lifecycle, { ...plan, steps: requests.slice(first) }, false).match(
      / [45]\d{3}\.\d ms {2}read of \S+ at \S+$/gm,
    ) ?? [];
  const reads = readsFrom(0);
  t.not(reads.length, 0);
  t.deepEqual(readsFrom(5), reads);
});
