/** Runs the client checker for many rounds. */
import { randomInt } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import { Command } from 'commander';
import { ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { integer } from '../../../testbed/command-line.ts';
import { nodeFaultOf, runRound } from './round.ts';

const { rounds, seed, client, outage } = new Command('client-checker')
  .description(
    'Make random calls to three local nodes under faults, and check every outcome that the client reports.',
  )
  .option('--rounds <count>', 'number of rounds, of a few seconds each', integer(1, 10_000), 100)
  .option('--seed <number>', 'seed of the first round', integer(0, 2_000_000), randomInt(1_000_000))
  .option('--outage <seconds>', 'time to add to each fault of the nodes', integer(0, 500), 0)
  .option('--client <file>', "another version's clients/js/src/quorate.ts to check")
  .parse()
  .opts<{ rounds: number; seed: number; outage: number; client?: string }>();

const Client = client === undefined ? undefined : (await import(pathToFileURL(client).href)).Quorate;
const cluster = await ProcessCluster.start(3);
// A paused node would outlive this process.
for (const signal of ['SIGINT', 'SIGTERM'])
  process.on(signal, () => void cluster.dispose().finally(() => process.exit(130)));

const counts = new Map<string, number>();
try {
  for (let next = seed; next < seed + rounds; next += 1) {
    const { outcomes, violations, batches } = await runRound(cluster, next, {
      Client,
      outageMs: 1_000 * outage,
    });
    console.log(
      `seed ${next} (${nodeFaultOf(next)}): ${outcomes.length} calls, ${batches} batches, ${violations.length} violations`,
    );
    for (const violation of violations) console.log(`  ${violation}`);
    for (const outcome of outcomes) counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
    if (violations.length > 0) process.exitCode = 1;
  }
} finally {
  await cluster.dispose();
}
for (const [outcome, count] of [...counts].sort()) console.log(`${count}\t${outcome}`);
