import { join } from 'node:path';
import { Command, CommanderError, Option } from 'commander';
import { NodeProcess } from '../spec/cluster/processes.ts';
import { integer, named, number } from '../spec/command-line.ts';
import { explain } from '../src/observe/explain.ts';
import type { Bench, Settings } from './benches/bench.ts';
import { benches } from './benches/index.ts';
import { MODE_NAMES, PEER_NAMES, SIZES } from './benches/keyspace.ts';
import type { KeySpaceSize } from './load/key-space.ts';
import { requireDefaultScheduling } from './report/machine.ts';
import { Report } from './report/report.ts';
import { interrupt, stopAll, withTemporaryDirectory } from './resources.ts';
import { ALL_ROWS, validRow } from './tail/rows.ts';

const INTERRUPTED = 130;
const USAGE = 2;
/**
 * Two signals within this many milliseconds count as one, because npm forwards the signal that the terminal already
 * sent.
 */
const TOGETHER_MS = 1_000;
const BURN_IN_SECONDS = 15;
const RATE = 500;
const LIMIT = 1_000_000;
/** The benchmarks that take too long for `all`. */
const LONG = ['tail', 'churn', 'upgrade', 'soak'];

interface Options
  extends Omit<Settings, 'durabilities' | 'isBrief' | 'isTraced' | 'seconds' | 'burnIn' | 'rate' | 'limit'> {
  readonly rate?: number;
  readonly limit?: number;
  readonly nodeFlags?: string;
  readonly burnIn?: number;
  readonly seconds?: number;
  readonly hours?: number;
  readonly durability: 'disk' | 'process' | 'both';
  readonly results: string;
  readonly brief: boolean;
  readonly traced: boolean;
}

const names = benches.map(({ name }) => name);
const list = benches.map(({ name, description }) => `  ${name.padEnd(12)}${description}`).join('\n');

const keySpaceSize = (text: string): KeySpaceSize => (text === 'new' ? text : integer(1, 100_000_000)(text));

const oneOf = (known: readonly string[]) => (text: string) => named(known)(text).join();

/** A comma-separated list, or "none". */
function listOf<T>(parse: (text: string) => T) {
  return (text: string): readonly T[] => (text === 'none' ? [] : [...new Set(text.split(','))].map(parse));
}

const program = new Command('bench')
  .description('Benchmark a cluster of real processes against baselines measured in the same run.')
  .argument(
    '[command...]',
    'benchmarks to run; "all" runs everything except tail, churn, upgrade and soak',
    named(names, { all: names.filter((name) => !LONG.includes(name)) }),
  )
  .option(
    '--seconds <count>',
    'duration of each measurement (default: depends on the benchmark)',
    number(0.1, 1_000_000),
  )
  .option('--hours <count>', 'the same in hours, for soak', number(0.001, 10_000))
  .option(
    '--burn-in <seconds>',
    'load applied to each freshly started server before measuring (default: 15; keyspace and tail: 20)',
    number(0, 3_600),
  )
  .option('--warm-up <seconds>', 'warm-up before each measurement', number(0, 3_600), 1)
  .option('--seed <number>', 'seed for choosing counters', integer(0, 1_000_000), 1)
  .option('--nodes <count>', 'cluster size', integer(1, 128), 3)
  .addOption(
    new Option('--durability <kind>', 'durability setting of the nodes')
      .choices(['disk', 'process', 'both'])
      .default('both'),
  )
  .option('--brief', 'run only what the targets need', false)
  .option(
    '--limit <count>',
    'number of counters for capacity, join, upgrade and tail, or of keys for entries (default: 1000000; tail: 3000000)',
    integer(10, 100_000_000),
  )
  .option(
    '--rate <count>',
    'operations per second for soak (default: 500), upgrade (200), tail (3000) and recipes (20)',
    integer(1, 100_000),
  )
  .option(
    '--against <commit>',
    'commit, or directory of a checkout, for keyspace, failover, tail, pairs and routes to compare with (last two: HEAD), or to upgrade from',
  )
  .option('--counters <list>', 'rows of keyspace: numbers of counters, or "new"', listOf(keySpaceSize), SIZES)
  .option('--modes <list>', 'columns of keyspace', listOf(oneOf(MODE_NAMES)), MODE_NAMES)
  .option('--peers <list>', 'other databases in keyspace, or "none"', listOf(oneOf(PEER_NAMES)), PEER_NAMES)
  .option('--rows <list>', 'rows of tail, each as NAME[@RATE][:SECONDS]', listOf(validRow), ALL_ROWS)
  .option('--every-second', 'print the latency of each second of tail', false)
  .option('--node-flags <flags>', 'Node.js flags for the nodes, separated by spaces')
  .option(
    '--keyed',
    'send a fresh idempotency key with each increment of churn and failover, and each counter of upgrade',
    false,
  )
  .option('--outage', 'keep one node down until the load of churn ends', false)
  .option('--traced', 'check traces and responses against the specification (slow)', false)
  .addOption(
    new Option('--results <directory>', 'where to write the results').default(
      join(import.meta.dirname, 'results'),
      'bench/results',
    ),
  )
  .addHelpText('after', `\nCommands:\n${list}\n\nThe default is latency and throughput with --brief.`)
  .exitOverride();

let interruptedAt = Number.NEGATIVE_INFINITY;

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => {
    const now = performance.now();
    const isSame = now - interruptedAt < TOGETHER_MS;
    interruptedAt = now;
    if (isSame) return;
    if (interrupt())
      console.error('Stopping early to print the verdict. Interrupt again to exit immediately.');
    else void stopAll().finally(() => process.exit(INTERRUPTED));
  });
}

// The scheduling policy that deploy/quorate.service sets.
NodeProcess.wrapper = ['chrt', '--batch', '0'];
process.exitCode = await main();

async function main(): Promise<number> {
  try {
    program.parse();
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    return error.exitCode === 0 ? 0 : USAGE;
  }
  const [requested = []] = program.processedArgs as [string[] | undefined];
  const options = program.opts<Options>();
  NodeProcess.nodeFlags = options.nodeFlags?.match(/\S+/g) ?? [];
  const names = requested.length === 0 ? ['latency', 'throughput'] : requested;
  const chosen = benches.filter(({ name }) => names.includes(name));
  const impossible = chosen.find(({ nodes = options.nodes }) => nodes !== options.nodes);
  if (impossible !== undefined) {
    const { name, nodes } = impossible;
    console.error(`error: ${name} requires --nodes ${nodes}, not ${options.nodes}`);
    return USAGE;
  }
  try {
    requireDefaultScheduling();
    await withTemporaryDirectory(async () => {
      for (const bench of chosen) {
        await runBench(bench, { ...options, brief: options.brief || requested.length === 0 });
      }
    });
    return 0;
  } catch (error) {
    console.error(`bench: ${explain(error)}`);
    return 1;
  }
}

async function runBench(bench: Bench, options: Options): Promise<void> {
  const { hours, durability, results, brief, traced, ...others } = options;
  const seconds = options.seconds ?? (hours === undefined ? bench.seconds : hours * 3_600);
  const durabilities = durability === 'both' ? (['disk', 'process'] as const) : [durability];
  const burnIn = options.burnIn ?? bench.burnIn ?? BURN_IN_SECONDS;
  const { rate = bench.rate ?? RATE, limit = bench.limit ?? LIMIT } = options;
  const settings = {
    ...others,
    seconds,
    burnIn,
    rate,
    limit,
    durabilities,
    isBrief: brief,
    isTraced: traced,
  };
  const report = await Report.create({ command: bench.name, directory: results, settings });
  try {
    await bench.run(settings, report);
  } finally {
    console.log(report.finish().join('\n'));
  }
}
