/**
 * The one rule for tests that need more than Node.js, such as a program, root or the git history. If something is missing, the
 * test fails under CI, which must not pass without testing. Elsewhere, it is skipped, and its title says what it needs.
 */
import { spawnSync } from 'node:child_process';
import test from 'ava';

/** For each thing that a test needs, whether this machine has it. */
export type Needs = Readonly<Record<string, boolean>>;

/** What .ci/run deliberately doesn't provide. A test that lacks one of these is skipped under CI too. */
const NOT_IN_CI: readonly string[] = [
  // Debian 12 has Ruby 3.1, and lacks the gem.
  'Ruby 3.3 with redis-clustering',
  // These come from PyPI, the Go module proxy and Maven Central, and CI uses only npm, Debian and conda-forge.
  'redis-py in REDIS_CLIENTS',
  'go-redis in REDIS_CLIENTS',
  'jedis in REDIS_CLIENTS',
  // Only the benchmarks use these, to compare Quorate with them. Debian 12 has Redis 7.0.
  'Redis 7.2',
  'Valkey',
  'PostgreSQL',
  // A job can't choose how its runner schedules it, or where it keeps temporary files.
  'a machine that can run benchmarks',
];

const isCi = !['', 'false', '0'].includes(process.env.CI ?? '');

/** Whether the command exits with 0. */
export function succeeds(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0;
}

/** Needs each of these programs in PATH. */
export function programs(...names: readonly string[]): Needs {
  return Object.fromEntries(names.map((name) => [name, succeeds('sh', '-c', 'command -v "$0"', name)]));
}

/** For a check that returns what is wrong with this machine, or null. */
export function unless(obstacle: string | null): Needs {
  return { [`another machine: ${obstacle}`]: obstacle === null };
}

export const LINUX: Needs = { Linux: process.platform === 'linux' };

/** Returns a way to declare tests that have `needs`, as in `needing(programs('curl'), test)(title, …)`. */
export function needing<Declare extends (title: string, ...rest: never[]) => void>(
  needs: Needs,
  declare: Declare,
): Declare {
  const missing = Object.keys(needs).filter((name) => !needs[name]);
  if (missing.length === 0) return declare;
  const list = missing.join(', and ');
  const mustRun = isCi && !missing.some((name) => NOT_IN_CI.includes(name));
  return ((title: string) =>
    (mustRun ? test : test.skip)(`${title} (needs ${list})`, (t) =>
      t.fail(`CI lacks ${list}. Provide it in .ci/run, or list it under NOT_IN_CI in spec/needs.ts.`),
    )) as Declare;
}
