import { fork } from 'node:child_process';
import { Command, InvalidArgumentError } from 'commander';
import { integer, named } from '../../../testbed/command-line.ts';
import { missingForDelays } from '../../../testbed/network/network.ts';
import { build, cleanUpOnInterrupt } from '../command.ts';
import type { Job } from './job.ts';
import { type Layout, orders } from './layout.ts';
import { type Row, SCENARIOS, type Scenario } from './scenarios.ts';

const LAYOUTS: readonly Layout[] = [
  [35, 2, 35],
  [12, 70, 80],
  [200, 100, 150],
];

interface Options {
  readonly layout?: Layout[];
  readonly oneOrder?: true;
  readonly seconds?: number;
  readonly jobs: number;
  readonly tarball?: string;
  readonly verbose?: true;
}

const known = Object.keys(SCENARIOS);

cleanUpOnInterrupt();

await new Command('harness:distances')
  .description('Measure three nodes with delayed links.')
  .argument('[scenario...]', `any of ${known.join(', ')} (default: all)`, named(known, { all: known }))
  .option(
    '--layout <ms,ms,ms>',
    `round trips between nodes 1-2, 1-3 and 2-3; may be repeated (default: ${LAYOUTS.join(' and ')})`,
    layouts,
  )
  .option('--one-order', 'measure latency only in the given order of the addresses')
  .option('--seconds <seconds>', 'how long to measure (default: 600 for jitter, else 5)', integer(1, 86_400))
  .option('--jobs <count>', 'number of clusters that run side by side', integer(1, 16), 1)
  .option('--tarball <file>', 'tarball to test (default: build one)')
  .option('--verbose', 'keep the logs even if a scenario passes')
  .action((names: string[] | undefined, options: Options) => main(names?.length ? names : known, options))
  .parseAsync();

function layouts(text: string, earlier: Layout[] = []): Layout[] {
  const [a, b, c, ...rest] = text.split(',').map(integer(0, 5_000));
  if (a === undefined || b === undefined || c === undefined || rest.length > 0)
    throw new InvalidArgumentError('Expected three round trips, such as 12,70,80.');
  return [...earlier, [a, b, c]];
}

async function main(names: readonly string[], options: Options): Promise<void> {
  const reason = missingForDelays();
  if (reason !== null) {
    console.error(`the harness cannot run here: ${reason}`);
    process.exit(2);
  }
  const tarball = options.tarball ?? (await build());
  for (const name of names) {
    const { columns, seconds, isInEveryOrder } = SCENARIOS[name] as Scenario;
    const jobs = (options.layout ?? LAYOUTS)
      .flatMap((layout) => (isInEveryOrder && !options.oneOrder ? orders(layout) : [layout]))
      .map((layout) => ({
        name,
        layout,
        tarball,
        seconds: options.seconds ?? seconds,
        keepsLogs: options.verbose === true,
      }));
    console.log(`\n${name}\n`);
    printRow(['Round trips', ...columns, 'Result']);
    printRow(Array(columns.length + 2).fill('---'));
    for (const [{ layout }, rows] of start(jobs, options.jobs)) {
      for (const { cells, isPassed } of await rows) {
        printRow([layout.join(', '), ...cells, isPassed ? 'passed' : 'FAILED']);
        if (!isPassed) process.exitCode = 1;
      }
    }
  }
}

function printRow(cells: readonly (string | number)[]): void {
  console.log(`| ${cells.join(' | ')} |`);
}

/** Runs up to `width` jobs at a time. */
function start(jobs: readonly Job[], width: number): [Job, Promise<Row[]>][] {
  const started: [Job, Promise<Row[]>][] = [];
  for (const job of jobs) {
    const turn = started.at(-width)?.[1] ?? Promise.resolve();
    started.push([job, turn.then(() => run(job))]);
  }
  return started;
}

/** A process can have only one network, so each job gets its own. */
function run(job: Job): Promise<Row[]> {
  let rows: Row[] = [{ cells: ['did not finish'], isPassed: false }];
  const child = fork(new URL('./job.ts', import.meta.url), [JSON.stringify(job)]);
  child.on('message', (message) => {
    rows = message as Row[];
  });
  return new Promise((resolve) => child.on('close', () => resolve(rows)));
}
