import { CommanderError } from 'commander';
import { explain } from '../src/base/observe/explain.ts';
import { NodeProcess } from '../testbed/cluster/processes.ts';
import { interrupt, stopAll, withTemporaryDirectory } from '../testbed/resources.ts';
import { chooseCode } from './load/code.ts';
import { formatMinutes, parse } from './options.ts';
import { requireDefaultScheduling } from './report/machine.ts';
import { Report } from './report/report.ts';

const INTERRUPTED = 130;
const USAGE = 2;
/**
 * Two signals within this many milliseconds count as one, because npm forwards the signal that the terminal already
 * sent.
 */
const TOGETHER_MS = 1_000;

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

process.exitCode = await main();

async function main(): Promise<number> {
  try {
    const { runs, seconds, nodeFlags, sources, results } = parse(process.argv.slice(2));
    NodeProcess.nodeFlags = nodeFlags?.match(/\S+/g) ?? [];
    requireDefaultScheduling();
    // A waking node shouldn't preempt the load generator. But a node with limits runs as it would in a container.
    if (runs.every(({ settings }) => (settings.cpus ?? settings.memory) === undefined))
      NodeProcess.wrapper = ['chrt', '--batch', '0'];
    console.log(`planned: ${formatMinutes(seconds)}`);
    chooseCode(sources);
    await withTemporaryDirectory(async () => {
      for (const { bench, settings } of runs) {
        const report = await Report.create({ command: bench.name, directory: results, settings });
        await bench
          .run(settings, report)
          .finally(async () => console.log((await report.finish()).join('\n')));
      }
    });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : USAGE;
    console.error(`bench: ${explain(error)}`);
    return 1;
  }
}
