import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { Command, Option } from 'commander';
import { integer } from '../../testbed/command-line.ts';
import { DEFAULT_TRIES, shrink } from './shrink.ts';
import { type AnyPlan, type Simulation, transcribe, violationIn } from './simulation.ts';
import { helpOf, loadSimulation, SIMULATION_NAMES, type SimulationName } from './table.ts';
import type { Violation } from './violation.ts';

interface Options extends Partial<Record<SimulationName, true>> {
  readonly seed?: number;
  readonly seeds: number;
  readonly seconds?: number;
  readonly from: number;
  readonly tries: number;
  readonly replay?: string;
  readonly messages: boolean;
  readonly lostDisks: boolean;
}

/** It is saved in V8's format, because JSON has no Infinity. */
interface SavedRun {
  readonly name: SimulationName;
  readonly plan: AnyPlan;
}

const MAX_SEED = 999_999_999;

const program = new Command('sim')
  .description('Simulate clusters until an invariant is violated, then shrink and print the failing run.')
  .option('--seed <number>', 'run only this seed', integer(0, MAX_SEED))
  .option('--seeds <count>', 'number of seeds to run', integer(1, MAX_SEED), 1_000)
  .option(
    '--seconds <count>',
    'run for this many seconds instead of a fixed number of seeds',
    integer(1, 1_000_000),
  )
  .option('--from <number>', 'first seed', integer(0, MAX_SEED), 1)
  .option('--tries <count>', 'maximum number of runs for shrinking', integer(0, 1_000_000), DEFAULT_TRIES)
  .option('--replay <file>', 'repeat a shrunk run')
  .option('--messages', 'print every event and message of the run (with --seed or --replay)', false)
  .option('--lost-disks', 'add lost disks to --lifecycle, --entries, --resizes or --scripts', false);
for (const name of SIMULATION_NAMES) {
  const others = SIMULATION_NAMES.filter((other) => other !== name);
  program.addOption(new Option(`--${name}`, helpOf(name)).conflicts(others));
}
const options = program.parse().opts<Options>();

/** Returns whether all runs passed. */
async function search(name: SimulationName): Promise<boolean> {
  const simulation = await loadSimulation(name);
  const draw = options.lostDisks ? simulation.drawWithLostDisks : simulation.draw;
  if (draw === undefined) return program.error(`error: --lost-disks cannot be used with --${name}`);
  const isOne = options.seed !== undefined;
  const most = isOne ? 1 : options.seconds === undefined ? options.seeds : Infinity;
  const started = performance.now();
  const end = started + 1_000 * (options.seconds ?? Infinity);
  let [runs, events, virtualMs, slowest] = [0, 0, 0, 0];
  for (; runs < most && performance.now() < end; runs += 1) {
    const plan = draw((options.seed ?? options.from) + runs);
    const violation = violationIn(() => {
      const report = simulation.run(plan);
      events += report.events;
      virtualMs += report.virtualMs;
      slowest = Math.max(slowest, report.convergedIn);
      if (isOne) console.log(options.messages ? transcribe(simulation, plan, true) : report);
    });
    if (violation === null) continue;
    explain(name, simulation, plan, violation);
    return false;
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
  return true;
}

function explain(name: SimulationName, simulation: Simulation, failed: AnyPlan, violation: Violation): void {
  const { invariant } = violation;
  console.error(`seed ${failed.seed} failed:`, violation);
  console.error(`\nShrinking with up to ${options.tries} runs. To skip this, add --tries 0.`);
  const { plan, from, tries } = shrink(simulation, failed, invariant, options.tries);
  console.error(
    `Shrunk from ${from} to ${plan.steps.length} steps that also violate "${invariant}" (${tries} runs):\n`,
  );
  console.error(transcribe(simulation, plan, options.messages));
  const file = join(mkdtempSync(join(tmpdir(), 'quorate-sim-')), `${name}-${failed.seed}`);
  writeFileSync(file, serialize({ name, plan } satisfies SavedRun));
  console.error(`\nReplay it with: npm run sim -- --replay ${file} --messages`);
}

/** Returns whether the run passed. */
async function replay(file: string): Promise<boolean> {
  const { name, plan }: SavedRun = deserialize(readFileSync(file));
  const simulation = await loadSimulation(name);
  console.log(transcribe(simulation, plan, options.messages));
  return violationIn(() => simulation.run(plan)) === null;
}

const selected = SIMULATION_NAMES.find((name) => options[name]) ?? 'basic';
const hasPassed = await (options.replay === undefined ? search(selected) : replay(options.replay));
process.exitCode = hasPassed ? 0 : 1;
