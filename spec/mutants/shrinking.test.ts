import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deserialize } from 'node:v8';
import test from 'ava';
import { SIMULATION_NAMES, SIMULATIONS, type SimulationName } from '../simulation/table.ts';

/** Many seeds catch these mutants, so they need no pinned ones. */
const MUTANTS: Record<SimulationName, string> = {
  basic: 'a vote is persisted lazily',
  changes: 'the records of a node that is gone are kept',
  exports: 'a vote is persisted lazily',
  time: 'cluster time follows the local wall clock',
  partial: 'reads wait for slow nodes',
  lifecycle: 'a purge does not raise the purge point',
  entries: 'a stored response is not marked as a replay',
  scripts: 'a script gets its reply despite a conflict',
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

for (const name of SIMULATION_NAMES) {
  test.serial(`--${name}: a failure shrinks to a few steps, which fail only with the bug`, (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-shrinking-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const { status, stderr } = sim(MUTANTS[name], directory, [`--${name}`, '--seeds=50', `--tries=${TRIES}`]);
    const [summary, from, to, invariant] = /Shrunk from (\d+) to (\d+) steps that also violate "(.+)"/.exec(stderr) ?? [];
    t.log(summary);
    t.is(status, 1);
    t.true(Number(to) <= Math.min(10, Number(from) / 2), stderr);

    const file = /--replay (.+) --messages/.exec(stderr)?.[1] ?? '';
    const replay = sim(MUTANTS[name], directory, ['--replay', file]);
    t.is(replay.status, 1);
    t.true(replay.stdout.includes(`\n${invariant}: `), replay.stdout);
    t.true(stderr.includes(replay.stdout), 'the replay must print the same run');
    t.notThrows(() => SIMULATIONS[name].run(deserialize(readFileSync(file)).plan));
  });
}
