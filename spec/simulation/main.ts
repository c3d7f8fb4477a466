import { Command } from 'commander';
import { integer } from '../command-line.ts';
import { runEntriesSeed, runLifecycleSeed, runScriptsSeed } from './lifecycle/run.ts';
import { runPartialSeed } from './partial/run.ts';
import { drawChangingPlan, drawPlan } from './plan.ts';
import { run } from './run.ts';
import { shrink, transcribe } from './shrink.ts';
import { runTimeSeed } from './time.ts';
import { Violation } from './violation.ts';

interface Options {
  readonly seed?: number;
  readonly seeds: number;
  readonly seconds?: number;
  readonly from: number;
  readonly messages: boolean;
  readonly changes: boolean;
  readonly time: boolean;
  readonly partial: boolean;
  readonly lifecycle: boolean;
  readonly entries: boolean;
  readonly scripts: boolean;
  readonly lostDisks: boolean;
}

const MAX_SEED = 999_999_999;

const { seed: only, ...options } = new Command('sim')
  .description('Simulate clusters until an invariant is violated, then shrink and print the failing run.')
  .option('--seed <number>', 'run only this seed', integer(0, MAX_SEED))
  .option('--seeds <count>', 'number of seeds to run', integer(1, MAX_SEED), 1_000)
  .option(
    '--seconds <count>',
    'run for this many seconds instead of a fixed number of seeds',
    integer(1, 1_000_000),
  )
  .option('--from <number>', 'first seed', integer(0, MAX_SEED), 1)
  .option('--changes', 'add, remove and replace nodes', false)
  .option('--time', 'test windows and TTLs with faulty clocks (failures are not shrunk)', false)
  .option('--partial', 'check progress while a partial failure lasts (failures are not shrunk)', false)
  .option('--lifecycle', 'delete, expire, purge and re-create counters (failures are not shrunk)', false)
  .option('--entries', 'the same with keys, holds, limits and all-or-nothing requests', false)
  .option('--scripts', 'the same with scripts, which must also be fair under contention', false)
  .option('--lost-disks', 'add lost disks to --lifecycle, --entries or --scripts', false)
  .option('--messages', 'print every event and message of the run (with --seed)', false)
  .parse()
  .opts<Options>();

const draw = options.changes ? drawChangingPlan : drawPlan;
const scenario = options.scripts ? runScriptsSeed : options.entries ? runEntriesSeed : runLifecycleSeed;
const isLifecycle = options.lifecycle || options.entries || options.scripts;
const runLifecycle = (seed: number) =>
  scenario(seed, { print: options.messages ? console.log : undefined, losesDisks: options.lostDisks });
/** These scenarios have no plan that could be shrunk or transcribed. */
const unplanned = options.partial
  ? runPartialSeed
  : options.time
    ? runTimeSeed
    : isLifecycle
      ? runLifecycle
      : null;
const isOne = only !== undefined;
const first = only ?? options.from;
const most = isOne ? 1 : options.seconds === undefined ? options.seeds : Infinity;
const end = performance.now() + 1_000 * (options.seconds ?? Infinity);
const started = performance.now();
let [runs, events, virtualMs, slowest] = [0, 0, 0, 0];

function fail(seed: number, violation: Violation): never {
  console.error(`seed ${seed} failed:`, violation);
  if (unplanned !== null) process.exit(1);
  const { plan, tries } = shrink(draw(seed), violation.invariant);
  console.error(`\nShortest run that also violates "${violation.invariant}" (${tries} tried):\n`);
  console.error(transcribe(plan, options.messages));
  console.error(
    `\nReplay it with: npm run sim -- ${options.changes ? '--changes ' : ''}--seed ${seed} --messages`,
  );
  process.exit(1);
}

for (let seed = first; runs < most && performance.now() < end; seed += 1) {
  try {
    const report = unplanned?.(seed) ?? run(draw(seed));
    runs += 1;
    events += report.events;
    virtualMs += report.virtualMs;
    slowest = Math.max(slowest, report.convergedIn);
    if (isOne) console.log(options.messages && unplanned === null ? transcribe(draw(seed), true) : report);
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    fail(seed, error);
  }
}

const seconds = (performance.now() - started) / 1_000;
const hours = virtualMs / 3_600_000;
console.log(
  `${runs} runs, ${events} events, ${hours.toFixed(2)} virtual hours in ${seconds.toFixed(1)} s:`,
  `${Math.round(events / seconds)} events/s, ${(hours / seconds).toFixed(4)} virtual hours/s, no violation`,
);
console.log(
  `Slowest recovery after the faults ${options.partial ? 'began' : 'stopped'}: ${slowest} virtual ms.`,
);
