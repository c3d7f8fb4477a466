import test from 'ava';
import * as fc from 'fast-check';
import { holds } from '../consensus/paxos/properties.ts';
import { ballotWords } from '../consensus/paxos/words.ts';
import { Bench, type InFlight } from '../transcripts/bench.ts';
import { SafetyChecker } from './safety-checker.ts';

const NODES = ['a', 'b', 'c'];

const node = fc.constantFrom(...NODES);
/** A random index, which is reduced modulo the number of available choices. */
const pick = fc.nat(1_000);
const ticks = fc.constantFrom(1, 20, 110);

const command = fc.oneof(
  { weight: 4, arbitrary: fc.record({ name: fc.constant('increment' as const), node }) },
  { weight: 2, arbitrary: fc.record({ name: fc.constant('read' as const), node }) },
  { weight: 12, arbitrary: fc.record({ name: fc.constant('flush' as const), node }) },
  { weight: 40, arbitrary: fc.record({ name: fc.constant('deliver' as const), pick }) },
  { weight: 1, arbitrary: fc.record({ name: fc.constant('settle' as const) }) },
  { weight: 2, arbitrary: fc.record({ name: fc.constant('drop' as const), pick }) },
  { weight: 2, arbitrary: fc.record({ name: fc.constant('duplicate' as const), pick }) },
  { weight: 2, arbitrary: fc.record({ name: fc.constant('tick' as const), ticks }) },
  { weight: 1, arbitrary: fc.record({ name: fc.constant('cut' as const), node, other: node }) },
  { weight: 5, arbitrary: fc.record({ name: fc.constant('heal' as const), node, other: node }) },
  { weight: 1, arbitrary: fc.record({ name: fc.constant('crash' as const), node }) },
  { weight: 4, arbitrary: fc.record({ name: fc.constant('restart' as const), node }) },
);

type Command = typeof command extends fc.Arbitrary<infer C> ? C : never;

/** Does nothing if the action is impossible, for example because the node is down or the message doesn't exist. */
function perform(bench: Bench, checker: SafetyChecker, command: Command): void {
  const isRunning = 'node' in command && bench.isRunning(command.node);
  const one = (index: number): InFlight[] => {
    const message = bench.inFlight[index % bench.inFlight.length];
    return message === undefined ? [] : [message];
  };
  switch (command.name) {
    case 'increment': {
      const amount = checker.nextAmount();
      if (!isRunning) break;
      checker.asked(bench.nextRequest, amount);
      bench.request(command.node, (core, done) => core.increment('apples', amount, done));
      break;
    }
    case 'read':
      if (!isRunning) break;
      checker.asked(bench.nextRequest, 0n);
      bench.request(command.node, (core, done) => core.read('apples', false, done));
      break;
    case 'flush':
    case 'crash':
      if (isRunning) bench[command.name](command.node);
      break;
    case 'restart':
      if (!isRunning) bench.restart(command.node);
      break;
    case 'deliver':
    case 'drop':
    case 'duplicate':
      bench[command.name](one(command.pick));
      break;
    case 'settle':
      bench.settle();
      break;
    case 'tick':
      bench.tick(command.ticks);
      break;
    case 'cut':
    case 'heal':
      if (command.node !== command.other) bench[command.name](command.node, [command.other]);
  }
}

test('P2: under any faults, chosen states form a single chain that every higher vote extends', async (t) => {
  const most = { chosen: 0, ballots: 0, counted: 0, read: 0, recorded: 0 };
  const commands = fc.array(command, { minLength: 100, maxLength: 500, size: 'max' });
  await holds(
    fc.property(commands, (each) => {
      const checker = new SafetyChecker(NODES.length);
      const bench = new Bench(NODES, checker);
      for (const one of each) perform(bench, checker, one);
      const chosen = [...checker.chosen.values()];
      const ballots = new Set(chosen.map(({ ballot }) => ballotWords(ballot))).size;
      most.chosen = Math.max(most.chosen, chosen.length);
      most.ballots = Math.max(most.ballots, ballots);
      for (const { type } of checker.answers.values()) if (type in most) most[type as keyof typeof most] += 1;
    }),
    750,
  );
  t.log(most);
  t.true(most.chosen >= 10 && most.ballots >= 4, 'the runs must choose enough votes to be meaningful');
  t.true(most.counted > 1_000 && most.read > 500 && most.recorded > 500);
});
