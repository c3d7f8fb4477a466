import { setTimeout as pause } from 'node:timers/promises';
import { Command } from 'commander';
import { integer, named } from '../../../testbed/command-line.ts';
import { missing } from '../../../testbed/network/network.ts';
import { build, cleanUpOnInterrupt, keep } from '../command.ts';
import { Deployment } from '../deployment.ts';
import { compareCatchUps } from './catch-up.ts';
import { BASELINE, FAULTS, type Fault } from './faults.ts';
import { Traffic } from './traffic.ts';
import { recover, runTrial } from './trial.ts';
import { diagnosis, headline, judge, markdown, type Verdict } from './verdict.ts';

const CATCH_UP = 'catch-up';
const SIZES = [3, 5];

interface Options {
  readonly nodes?: number;
  readonly seconds: number;
  readonly warmUp: number;
  readonly tarball?: string;
  readonly verbose?: true;
}

const known = [BASELINE.name, ...FAULTS.map(({ name }) => name), CATCH_UP];

cleanUpOnInterrupt();

await new Command('harness:partial')
  .description('Check that broken links, slow nodes and failing DNS are no worse than a dead node.')
  .argument('[scenario...]', `any of ${known.join(', ')} (default: all)`, named(known, { all: known }))
  .option('--nodes <count>', `number of nodes (default: ${SIZES.join(', then ')})`, integer(3, 21))
  .option('--seconds <seconds>', 'how long to measure latency under each fault', integer(1, 600), 20)
  .option('--warm-up <seconds>', 'how long to load a new cluster before the first fault', integer(0, 600), 15)
  .option('--tarball <file>', 'tarball to test (default: build one)')
  .option('--verbose', 'print details and keep the logs even if a scenario passes')
  .action((names: string[] | undefined, options: Options) => main(names?.length ? names : known, options))
  .parseAsync();

async function main(names: readonly string[], options: Options): Promise<void> {
  const reason = missing();
  if (reason !== null) {
    console.error(`the harness cannot run here: ${reason}`);
    process.exit(2);
  }
  const tarball = options.tarball ?? (await build());
  const selected = names.flatMap((name) => FAULTS.filter((fault) => fault.name === name));
  const verdicts: Verdict[] = [];
  for (const size of options.nodes === undefined ? SIZES : [options.nodes]) {
    const { faults = [], skipped = [] } = Object.groupBy(selected, ({ minNodes = 0 }) =>
      size < minNodes ? 'skipped' : 'faults',
    );
    for (const { name } of skipped)
      console.log(`${name}, ${size} nodes: skipped, because it needs more nodes`);
    if (faults.length === 0 && !names.includes(BASELINE.name)) continue;
    await withCluster(tarball, size, async (deployment) => {
      verdicts.push(...(await runFaults(deployment, faults, options)));
    });
  }
  if (verdicts.length > 0) console.log(`\n${markdown(verdicts)}\n`);
  if (!names.includes(CATCH_UP)) return;
  await withCluster(tarball, options.nodes ?? 3, async (deployment) => {
    const { isPassed, summary } = await compareCatchUps(deployment);
    console.log(`${CATCH_UP}: ${isPassed ? 'passed' : 'FAILED'} (${summary})`);
    if (!isPassed) process.exitCode = 1;
    if (!isPassed || options.verbose) await keepLogs(deployment);
  });
}

async function runFaults(
  deployment: Deployment,
  faults: readonly Fault[],
  options: Options,
): Promise<Verdict[]> {
  const warmUp = new Traffic(deployment.instances, 'warm-up');
  await pause(options.warmUp * 1_000);
  await warmUp.stop();
  await recover(deployment.instances);
  const verdicts: Verdict[] = [];
  for (const [index, fault] of [BASELINE, ...faults].entries()) {
    const trial = await runTrial(deployment, fault, options.seconds, `${index}-${fault.name}`);
    const verdict = judge(trial, verdicts[0] ?? trial);
    verdicts.push(verdict);
    console.log(headline(verdict));
    if (verdict.problems.length > 0) process.exitCode = 1;
    else if (!options.verbose) continue;
    console.log(diagnosis(trial));
    await keepLogs(deployment);
  }
  return verdicts;
}

async function withCluster(
  tarball: string,
  size: number,
  use: (deployment: Deployment) => Promise<void>,
): Promise<void> {
  const deployment = await Deployment.create(tarball, size, { isTraced: false, usesNames: true });
  try {
    await deployment.open();
    await use(deployment);
  } catch (error) {
    await keepLogs(deployment);
    throw error;
  } finally {
    await deployment.remove();
  }
}

async function keepLogs(deployment: Deployment): Promise<void> {
  console.log(
    `  logs: ${await keep(await Promise.all(deployment.instances.map((node) => deployment.log(node))))}`,
  );
}
