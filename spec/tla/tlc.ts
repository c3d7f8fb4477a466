/** Runs TLC as a child process. TLA2TOOLS must point to tla2tools.jar, which needs Java 11 or later. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { integer, named } from '../command-line.ts';
import { readModule } from './check.ts';
import { type Model, type ModelName, models } from './models.ts';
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

interface Options {
  readonly mutations: boolean;
  readonly workers?: number;
}

const program = new Command('tlc')
  .description('Check models with TLC and print a table. Set TLA2TOOLS to the path of tla2tools.jar.')
  .argument('[model...]', 'models to check (default: all)', named(Object.keys(models)))
  .option('--mutations', 'check that each mutation in mutations.ts is caught', false)
  .option('--workers <count>', 'number of TLC worker threads (default: one per core)', integer(1, 1_024))
  .parse();

const { mutations: isMutated, workers = 'auto' } = program.opts<Options>();
const [selected] = program.processedArgs as [ModelName[] | undefined];

const jar = process.env.TLA2TOOLS ?? '';
if (jar === '') fail('Set TLA2TOOLS to the path of tla2tools.jar (github.com/tlaplus/tlaplus/releases).');
if (!existsSync(jar)) fail(`TLA2TOOLS: ${jar} does not exist`);
if (spawnSync('java', ['-version']).status !== 0)
  fail('TLC needs Java 11 or later, but `java` failed to run.');

const failures = isMutated ? await runMutations() : await runModels();
if (failures > 0) fail(`${failures} results differ from the expected ones`);

async function runModels(): Promise<number> {
  let failed = 0;
  console.log('| model | distinct | generated | depth | seconds | |\n| --- | --- | --- | --- | --- | --- |');
  for (const [name, expected] of Object.entries<Model>(models)) {
    if (selected !== undefined && !selected.includes(name as ModelName)) continue;
    const run = await tlc(readModule(), name as ModelName, String(workers));
    const isAsExpected =
      run.distinct === expected.distinct &&
      run.generated === expected.generated &&
      // With several workers, TLC reports only an approximate depth.
      (run.depth === expected.depth || workers !== 1);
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
    // A single worker makes it deterministic which of two violations at the same depth is found first.
    const { violation, distinct } = await tlc(mutate(readModule(), mutation), model, '1');
    if (violation !== caughtBy) failed += 1;
    const verdict = violation === caughtBy ? violation : `${violation}, not by ${caughtBy}`;
    console.log(`| ${name} | ${model} | ${verdict} | ${distinct} |`);
  }
  return failed;
}

async function tlc(module: string, model: ModelName, workers: string): Promise<Run> {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-tlc-'));
  try {
    await writeFile(join(folder, 'Quorate.tla'), module);
    await copyFile(new URL(`models/${model}.cfg`, import.meta.url), join(folder, 'Quorate.cfg'));
    const started = performance.now();
    const options = ['-workers', workers, '-noGenerateSpecTE', '-metadir', join(folder, 'states')];
    const { stdout } = spawnSync(
      'java',
      ['-XX:+UseParallelGC', '-cp', jar, 'tlc2.TLC', ...options, 'Quorate.tla'],
      { cwd: folder, encoding: 'utf8', maxBuffer: 2 ** 30 },
    );
    return { ...read(stdout), seconds: Math.round((performance.now() - started) / 1_000) };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

function read(output: string): Omit<Run, 'seconds'> {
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
  return { violation, generated: number(counts[1]), distinct: number(counts[2]), depth: Number(depth ?? 0) };
}

function number(text: string | undefined): number {
  return Number(text?.replaceAll(',', ''));
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}
