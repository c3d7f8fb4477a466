import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import type { Mutant, TestedMutant } from './mutant.ts';

/** A seed at which the simulation catches a mutant, and the invariant that fails. */
export interface Caught {
  readonly seed: number;
  readonly caughtBy: string;
}

/** By the name of the mutant. A pin is only a hint: any change to the protocol can change what a seed does. */
type Pins = Record<string, Caught>;

const PINS = new URL('./seeds.json', import.meta.url);
/** Without it, each child spends more time stripping types than simulating. */
const CACHE = new URL('../../node_modules/.cache/tests', import.meta.url).pathname;

export function readPins(): Pins {
  return JSON.parse(readFileSync(PINS, 'utf8')) as Pins;
}

/** One line per mutant, in name order, which keeps merge conflicts small. */
export function writePins(pins: Pins): void {
  const lines = Object.entries(pins).map(
    ([name, { seed, caughtBy }]) =>
      `  ${JSON.stringify(name)}: { "seed": ${seed}, "caughtBy": "${caughtBy}" }`,
  );
  writeFileSync(PINS, `{\n${lines.sort().join(',\n')}\n}\n`);
}

/** Simulates `mutant` in a child process, with the seed `first` and then 1 to `most`. Returns null if it survives. */
export async function simulate(
  mutant: Mutant,
  first: number,
  most: number,
  code: 'mutated' | 'original' = 'mutated',
): Promise<Caught | null> {
  const child = new URL('./child.ts', import.meta.url).pathname;
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--disable-warning=ExperimentalWarning', child, mutant.name, String(first), String(most), code],
    { env: { NODE_COMPILE_CACHE: CACHE, ...process.env } },
  );
  return JSON.parse(stdout) as Caught | null;
}

/**
 * How many seeds a test searches when a hint misses. Of 333 hints, 95% were at most 200, and only these simulations had
 * any above 100: up to 1,171, 4,239, 971, 666, 291 and 172, in this order. Each limit is about five minutes of CPU time or less.
 */
const SEARCH_LIMITS: Partial<Record<Required<Mutant>['simulation'], number>> = {
  basic: 5_000,
  changes: 5_000,
  policies: 5_000,
  partial: 2_500,
  entries: 1_000,
  feed: 2_000,
};
const DEFAULT_SEARCH_LIMIT = 500;

/**
 * Finds a seed that catches `mutant`, by any invariant. It tries `hint` first, and then the seeds 1 to `most`. Throws if
 * the mutant survives, or if that seed also fails without the mutation, and so proves nothing about the mutant.
 */
export async function findSeed(
  mutant: Mutant,
  hint: number | undefined,
  most = SEARCH_LIMITS[mutant.simulation ?? 'basic'] ?? DEFAULT_SEARCH_LIMIT,
): Promise<Caught> {
  let caught: Caught | null = null;
  // The child tries the seeds of the hint's profile first, and that profile may never catch the mutant. So widen the search in steps.
  for (const limit of [...[50, 500].filter((step) => step < most), most])
    caught ??= await simulate(mutant, hint ?? 1, limit);
  if (caught === null) throw new Error(`it survives ${most} seeds`);
  if ((await simulate(mutant, caught.seed, 0, 'original')) !== null)
    throw new Error(`seed ${caught.seed} fails even without the mutation`);
  return caught;
}

/** Runs the mutant's test in a child process, and returns whether one of its assertions fails. */
export async function failsItsScript({ name, test: [file, title] }: TestedMutant): Promise<boolean> {
  const root = new URL('../..', import.meta.url).pathname;
  const patch = `--node-arguments=--import=${new URL('./patched.ts', import.meta.url).href}`;
  const ava = ['node_modules/.bin/ava', `spec/${file}`, '--tap', '--match', `${title}*`, patch];
  // Without a tier, ava can select any file.
  const env = { ...process.env, QUORATE_MUTANT: name, QUORATE_TESTS: undefined };
  const { stdout } = await promisify(execFile)(process.execPath, ava, { cwd: root, env }).catch(
    (failure: { readonly stdout: string }) => failure,
  );
  // A stale patch that throws must not count as being caught.
  return stdout.includes(`not ok 1 - ${title}`) && /^ +assertion: /m.test(stdout);
}
