import { appendFile, mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Command, Option } from 'commander';
import { integer, named, number } from '../../testbed/command-line.ts';
import type { Cut } from '../../testbed/network/network.ts';
import { missing } from '../../testbed/network/network.ts';
import { build, cleanUpOnInterrupt, keep } from './command.ts';
import { isPassed, missedExpectations, show, summarize } from './report.ts';
import { type Report, runScenario } from './run.ts';
import { scenarioNamed, scenarios } from './scenarios/index.ts';

interface Options {
  readonly nodes?: number;
  readonly seed: number;
  readonly cut: Cut;
  readonly scale: number;
  readonly results: string;
  readonly tarball?: string;
}

cleanUpOnInterrupt();

const known = scenarios.map(({ name }) => name);
const list = scenarios.map(({ name, nodes, goal }) => `  ${name} (${nodes} nodes)\n      ${goal}`).join('\n');

await new Command('harness')
  .description('Run the challenge tarball in network namespaces, inject faults, and check the results.')
  .argument('[scenario...]', 'scenarios to run, or "all" (default: smoke)', named(known, { all: known }))
  .option('--nodes <count>', 'number of instances (default: depends on the scenario)', integer(2, 100))
  .option('--seed <number>', 'seed for load and faults', integer(0, 2 ** 31), Date.now() % 1_000_000)
  .addOption(
    new Option('--cut <kind>', 'whether a partition drops or rejects packets')
      .choices(['drop', 'reject'])
      .default('drop'),
  )
  .option('--scale <factor>', 'multiplier for all durations', number(0.01, 10_000), 1)
  .option('--results <file>', 'file to append one JSON line per scenario to', 'logs/harness.jsonl')
  .option('--tarball <file>', 'tarball to test (default: build one)')
  .addHelpText('after', `\nScenarios:\n${list}`)
  .action(async (names: string[] | undefined, options: Options) => {
    process.exitCode = await main(names ?? ['smoke'], options);
  })
  .parseAsync();

async function main(names: readonly string[], options: Options): Promise<number> {
  const reason = missing();
  if (reason !== null) {
    console.error(`the harness cannot run here: ${reason}`);
    return 2;
  }
  const tarball = options.tarball ?? (await build());
  await mkdir(dirname(options.results), { recursive: true });
  const reports: Report[] = [];
  for (const scenario of names.map(scenarioNamed)) {
    console.log(`\n${scenario.name}: ${scenario.goal}`);
    const report = await runScenario(scenario, { ...options, tarball });
    reports.push(report);
    console.log(show(report));
    const { logs, ...result } = report;
    await appendFile(options.results, `${JSON.stringify(result)}\n`);
    if (!isPassed(report)) console.log(`  logs: ${await keep(logs)}`);
  }
  console.log(`\n${summarize(reports)}\n\nJSON lines: ${options.results}`);
  return reports.every((report) => isPassed(report) && missedExpectations(report).length === 0) ? 0 : 1;
}
