/** `npm run trace -- FILE… [--history FILE]`: checks the traces of nodes against the rules of the protocol. */
import { Command } from 'commander';
import { check, describe } from './check.ts';
import { Client, readHistory } from './client.ts';
import { readTrace } from './read.ts';

interface Options {
  readonly history: readonly string[];
  readonly killed: boolean;
}

const program: Command = new Command('trace')
  .description('Check the traces of all nodes in a cluster against the rules of the protocol.')
  .argument('<files...>', 'trace files written by `quorate start --trace FILE`, one per node')
  .option('--history <files...>', 'client histories recorded by the harness', [])
  .option('--killed', 'allow traces that end abruptly because the node was killed', false)
  .action((files: readonly string[], { history, killed }: Options) => {
    const began = performance.now();
    const client = new Client(history.flatMap(readHistory));
    const { violation, summary } = check(files.map(readTrace), {
      killed,
      ...(history.length > 0 ? { onEvent: (line) => client.observe(line) } : {}),
    });
    if (summary.events === 0) program.error('error: the files have no events, so nothing was checked');
    if (violation !== null) console.error(describe(violation));
    const contradictions = violation === null && history.length > 0 ? client.contradictions() : [];
    for (const contradiction of contradictions) console.error(contradiction);
    const seconds = (performance.now() - began) / 1_000;
    const { events, counters, chosen, crashes } = summary;
    console.log(
      `${events} events for ${counters} counters in ${seconds.toFixed(1)} s: ${chosen} votes chosen, ${crashes} crashes, ` +
        `${client.size} client operations`,
    );
    if (violation !== null || contradictions.length > 0) process.exitCode = 1;
  });

program.parse();
