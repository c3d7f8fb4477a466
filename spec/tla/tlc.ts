/** Runs TLC as a child process. TLA2TOOLS must point to tla2tools.jar, which needs Java 11 or later. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Command } from 'commander';
import { integer, named } from '../../testbed/command-line.ts';
import { readConfig, readModule } from './check.ts';
import { type Model, models, moduleOf, walks } from './models.ts';
import { mutate } from './mutate.ts';
import { mutations } from './mutations.ts';

interface Run {
  readonly violation: string | null;
  readonly distinct: number;
  readonly generated: number;
  /** 0 if the search was not completed. */
  readonly depth: number;
  readonly seconds: number;
}

interface Output {
  readonly output: string;
  readonly seconds: number;
}

interface Options {
  readonly mutations: boolean;
  readonly simulate?: number;
  readonly workers?: number;
}

/** The most steps in a random walk. */
const WALK_LENGTH = 300;

const program = new Command('tlc')
  .description('Check models with TLC and print a table. Set TLA2TOOLS to the path of tla2tools.jar.')
  .argument('[model...]', 'models to check (default: all)', named([...Object.keys(models), ...walks]))
  .option('--mutations', 'check that each mutation of these models is caught', false)
  .option('--simulate <walks>', 'take this many random walks through each walk-* model', integer(1, 1e9))
  .option('--workers <count>', 'number of TLC worker threads (default: one per core)', integer(1, 1_024))
  .parse();

const { mutations: isMutated, simulate, workers = 'auto' } = program.opts<Options>();
const [selected] = program.processedArgs as [string[] | undefined];
const isSelected = (model: string) => !selected?.length || selected.includes(model);

const jar = process.env.TLA2TOOLS ?? '';
if (jar === '') fail('Set TLA2TOOLS to the path of tla2tools.jar (github.com/tlaplus/tlaplus/releases).');
if (!existsSync(jar)) fail(`TLA2TOOLS: ${jar} does not exist`);
if (spawnSync('java', ['-version']).status !== 0)
  fail('TLC needs Java 11 or later, but `java` failed to run.');

const failures = await (isMutated
  ? runMutations()
  : simulate === undefined
    ? runModels()
    : runWalks(simulate));
if (failures > 0) fail(`${failures} results differ from the expected ones`);

async function runModels(): Promise<number> {
  let failed = 0;
  console.log('| model | distinct | generated | depth | seconds | |\n| --- | --- | --- | --- | --- | --- |');
  for (const [name, expected] of Object.entries<Model>(models)) {
    if (!isSelected(name)) continue;
    const run = read(await tlc(readModule(moduleOf(name)), name, ['-workers', String(workers)]));
    const isAsExpected =
      run.distinct === expected.distinct &&
      run.generated === (expected.generated ?? run.generated) &&
      // With several workers, TLC reports only an approximate depth.
      (run.depth === (expected.depth ?? run.depth) || workers !== 1);
    const verdict =
      run.violation ?? (isAsExpected ? 'holds' : `holds, but expected ${JSON.stringify(expected)}`);
    if (verdict !== 'holds') failed += 1;
    console.log(
      `| ${name} | ${run.distinct} | ${run.generated} | ${run.depth} | ${run.seconds} | ${verdict} |`,
    );
  }
  return failed;
}

async function runMutations(): Promise<number> {
  let failed = 0;
  console.log('| mutation | model | caught by | distinct states visited |\n| --- | --- | --- | --- |');
  for (const mutation of mutations) {
    const { name, model, caughtBy } = mutation;
    if (!isSelected(model)) continue;
    const module = mutate(readModule(moduleOf(model)), mutation);
    // A single worker makes it deterministic which of two violations at the same depth is found first.
    const { violation, distinct } = read(await tlc(module, model, ['-workers', '1']));
    if (violation !== caughtBy) failed += 1;
    const verdict = violation === caughtBy ? violation : `${violation}, not by ${caughtBy}`;
    console.log(`| ${name} | ${model} | ${verdict} | ${distinct} |`);
  }
  return failed;
}

async function runWalks(count: number): Promise<number> {
  let failed = 0;
  console.log('| model | seed | states | seconds | |\n| --- | --- | --- | --- | --- |');
  for (const name of walks.filter(isSelected)) {
    const options = ['-workers', '1', '-simulate', `num=${count}`, '-depth', String(WALK_LENGTH)];
    const { output, seconds } = await tlc(readModule(moduleOf(name)), name, options);
    const [, states, seed] =
      /^The number of states generated: (\d+)\nSimulation using seed (\S+)/m.exec(output) ?? [];
    const holds = states !== undefined && !/^Error:/m.test(output);
    if (!holds) failed += 1;
    console.log(holds ? `| ${name} | ${seed} | ${states} | ${seconds} | holds |` : output);
  }
  return failed;
}

async function tlc(module: string, model: string, options: readonly string[]): Promise<Output> {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-tlc-'));
  const name = basename(moduleOf(model));
  try {
    await writeFile(join(folder, `${name}.tla`), module);
    await writeFile(join(folder, `${name}.cfg`), readConfig(model));
    const started = performance.now();
    const files = ['-noGenerateSpecTE', '-metadir', join(folder, 'states'), `${name}.tla`];
    const { stdout } = spawnSync(
      'java',
      ['-XX:+UseParallelGC', '-cp', jar, 'tlc2.TLC', ...options, ...files],
      { cwd: folder, encoding: 'utf8', maxBuffer: 2 ** 30 },
    );
    return { output: stdout, seconds: Math.round((performance.now() - started) / 1_000) };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

function read({ output, seconds }: Output): Run {
  const counts = [...output.matchAll(/^([\d,]+) states generated.*?, ([\d,]+) distinct states found/gm)].at(
    -1,
  );
  const invariant = /^Error: Invariant (\w+) is violated/m.exec(output)?.[1];
  const violatesLiveness = /^Error: Temporal properties were violated/m.test(output);
  const violation = invariant ?? (violatesLiveness ? 'EveryIncrementIsCounted' : null);
  const isComplete = output.includes('Model checking completed. No error has been found.');
  if (counts === undefined || isComplete === (violation !== null))
    fail(`TLC did not report a result:\n${output}`);
  const depth = /^The depth of the complete state graph search is (\d+)/m.exec(output)?.[1];
  return {
    violation,
    generated: number(counts[1]),
    distinct: number(counts[2]),
    depth: Number(depth ?? 0),
    seconds,
  };
}

function number(text: string | undefined): number {
  return Number(text?.replaceAll(',', ''));
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}
