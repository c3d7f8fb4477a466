/**
 * Runs a transcript. Lines that start with `> ` are commands, lines that start with `#` are comments, and all others are the
 * messages and responses that the preceding command has caused. Modeled on etcd raft's rafttest/interaction_env.go.
 *
 *   cluster a b c               start the nodes
 *   increment a apples 5 7      submit increments to a in a single turn
 *   script a apples 5 50        commit a script at a that has read 5 and writes 50
 *   read a apples               start a linearizable read on a
 *   show a b                    print what is on these nodes' disks
 *   deliver [from to [type]]    deliver all messages in flight, or those that match (`*` matches any)
 *   drop | duplicate …          lose or duplicate messages (copies go to the back of the queue)
 *   flush a b                   complete these nodes' writes
 *   settle                      deliver and flush until nothing is left to do
 *   tick 20                     advance time
 *   run 20                      advance time, and settle at every tick
 *   cut a b c | heal a b c      break or restore a's links to b and c
 *   crash a | restart a         stop a node, or start it from its disk
 *   quietly …                   run a command and omit its output
 *
 * `t1.a/2 = 12 {c#1.3}` is a vote in slot 2 of a's ballot for term 1. Its total is 12, and the last sum that it includes from
 * c is batch 3 of c's first incarnation. `t1r1.c` is a per-register ballot of c in term 1, and `1.c` is one before any term.
 */
import { NOTHING } from '../../src/counter/value.ts';
import { ifUnchanged } from '../counter/operations.ts';
import { Bench, type InFlight, type Request } from './bench.ts';
import { diskLines, inFlightWords, replyWords } from './words.ts';

const COMMANDS: Record<string, (bench: Bench, words: readonly string[], output: string[]) => void> = {
  increment(bench, [node = '', counter = '', ...amounts]) {
    const increment =
      (amount: string): Request =>
      (core, done) =>
        core.increment(counter, BigInt(amount), done);
    bench.request(node, ...amounts.map(increment));
  },
  script(bench, [node = '', counter = '', seen = '', total = '']) {
    const operation = ifUnchanged(
      { ...NOTHING, total: BigInt(seen), exists: true },
      { type: 'set', total: BigInt(total), expiry: null, only: [] },
    );
    bench.request(node, (core, done) => core.apply(counter, operation, done));
  },
  read: (bench, [node = '', counter = '']) =>
    bench.request(node, (core, done) => core.read(counter, false, done)),
  show: (bench, nodes, output) => output.push(...nodes.flatMap((node) => diskLines(node, bench.disk(node)))),
  deliver: (bench, words) => bench.deliver(select(bench, words)),
  drop: (bench, words) => bench.drop(select(bench, words)),
  duplicate: (bench, words) => bench.duplicate(select(bench, words)),
  flush(bench, nodes) {
    for (const node of nodes) bench.flush(node);
  },
  settle: (bench) => bench.settle(),
  tick: (bench, [ticks]) => bench.tick(Number(ticks)),
  run(bench, [ticks]) {
    bench.settle();
    for (let left = Number(ticks); left > 0; left -= 1) {
      bench.tick(1);
      bench.settle();
    }
  },
  cut: (bench, [node = '', ...peers]) => bench.cut(node, peers),
  heal: (bench, [node = '', ...peers]) => bench.heal(node, peers),
  crash: (bench, [node = '']) => bench.crash(node),
  restart: (bench, [node = '']) => bench.restart(node),
  quietly(bench, words, output) {
    const { length } = output;
    execute(bench, words, output);
    output.length = length;
  },
};

/** Returns the transcript with each command's actual output. */
export function perform(transcript: string): string {
  const output: string[] = [];
  let bench: Bench | null = null;
  for (const line of transcript.split('\n')) {
    if (line === '' || line.startsWith('#')) output.push(line);
    if (!line.startsWith('> ')) continue;
    output.push(line);
    const words = line.slice(2).split(' ');
    if (bench !== null) execute(bench, words, output);
    else if (words[0] !== 'cluster')
      throw new SyntaxError('a transcript must start with the cluster command');
    else
      bench = new Bench(words.slice(1), {
        sent: (sent) => output.push(inFlightWords(sent)),
        replied: (node, request, reply) => output.push(`${node}: reply ${request}: ${replyWords(reply)}`),
      });
  }
  return output.join('\n');
}

function execute(bench: Bench, [name = '', ...words]: readonly string[], output: string[]): void {
  const command = COMMANDS[name];
  if (command === undefined) throw new SyntaxError(`unknown command ${name}`);
  command(bench, words, output);
}

function select(bench: Bench, words: readonly string[]): InFlight[] {
  const selected = bench.inFlight.filter(({ from, to, message }) => {
    const { type } = message.type === 'counter' ? message.message : message;
    return words.every((word, at) => word === '*' || word === [from, to, type][at]);
  });
  if (selected.length === 0) throw new RangeError(`no message in flight matches ${words.join(' ')}`);
  return selected;
}
