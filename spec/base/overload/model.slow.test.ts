/** The gate's acceptance test. A new rule needs a scenario that a user would meet, and a mutant that fails without the rule. */
import test from 'ava';
import { Gate } from '../../../src/base/overload/gate.ts';
import { seeds } from '../../extent.ts';
import { patchOnLoad } from '../../mutants/mutant.ts';
import { SCENARIOS, type ScenarioName, violationsOf } from './scenarios.ts';

for (const name of Object.keys(SCENARIOS) as ScenarioName[])
  test(`the gate copes with ${name}`, (t) => {
    for (const seed of seeds(1, 10)) t.deepEqual(violationsOf(name, Gate, seed), [], `seed ${seed}`);
  });

const MUTANTS: Record<string, readonly [ScenarioName, from: string, to: string]> = {
  'there is no window': ['patient callers at 2x', 'isOpen && ', ''],
  'the window ignores distance': ['distant nodes', ' + travelMs', ''],
  'the window ignores spare CPU': ['a slow disk', 'spare, floor', 'floor'],
  'the window ignores new connections': ['a gateway at 2x across regions', 'isAccepting ?', 'false ?'],
  'the window is never small': ['a slow node at 2x', 'MIN_WINDOW.impatient', 'MIN_WINDOW.usual'],
  'the small window applies to all queues': [
    'a burst across regions during losses of another token',
    "queue.kind === 'single' && this.#waitOf(queue, this.#period.start) < WAIT_MS.max / 4",
    'true',
  ],
  'the window starts small': ['a burst across regions', 'usual: MAX_PIPELINED', 'usual: 16'],
  'parked requests fill the window': [
    'a queue at the turnstile',
    'this.#running - this.#period.parked',
    'this.#running',
  ],
  'there is no ceiling': ['loaders at a small node', 'cost <= this.#options.ceiling', 'cost > 0'],
  'one queue may reach the ceiling': ['slow scripts', 'return running >', 'return false && running >'],
  'nothing waits': ['a burst', 'this.#waiting >= ceiling &&', 'true ||'],
  'queues are unbounded': ['a burst at a small node', 'this.#waiting >= ceiling', 'false'],
  'short queues reject too': ['a burst at a small node', ' && this.#exceedsShare(queue, ceiling)', ''],
  'tokens share a queue': ['a noisy token', '#queueOf(holder, kind)', '#queueOf(this, kind)'],
  'all kinds share a queue': ['loaders', '#queueOf(holder, kind)', "#queueOf(holder, 'bulk')"],
  'each request takes one turn': ['loaders', '++queue.turns >= ticket.cost', 'true'],
  'bulk work waits only a second': ['loaders', '>= REQUEST_TIMEOUT_MS', '>= WAIT_MS.max'],
  'bulk work waits forever': ['too many loaders', '>= REQUEST_TIMEOUT_MS', '>= Infinity'],
  'the wait is always short': ['a burst', '>= this.#waitOf(queue, now)', '>= WAIT_MS.min'],
  'the wait is never short': ['a gateway at 2x', '>= this.#waitOf(queue, now)', '>= WAIT_MS.max'],
  'callers leave unnoticed': ['a gateway at 2x', '? caller.isAbandoned', '? false'],
  'a full wait is no loss': ['patient callers at 2x', 'if (isLost)', 'if (hasLeft(caller))'],
  'short queues wait less too': ['loaders and callers that leave', 'this.#impatientWindow / 2', '0'],
  'every hang-up is a loss': [
    'a burst during hang-ups of the same token',
    '>= SLOW_MS + this.#travelMs',
    '>= 0',
  ],
  'queues share their wait': [
    'a burst during losses of another token',
    'wait: new Wait()',
    'wait: this.#commonWait',
  ],
  'one token is a crowd': ['a burst during losses of another token', 'CROWD = 10', 'CROWD = 1'],
  'there is no common wait': ['5,000 tokens at a slow node at 2x', 'CROWD = 10', 'CROWD = Infinity'],
  'one loss is enough': ['one caller that leaves', 'grown / 2 ** losses', 'losses > 0 ? 0 : grown'],
  'the wait falls to zero': ['ten callers that leave a long line', 'Math.max(WAIT_MS.min,', 'Math.max(1,'],
  'the wait never grows': ['ten callers that leave a long line', 'doubling: 10_000', 'doubling: Infinity'],
  'the wait is never reset': ['a burst after an overload', '>= WAIT_MS.max ?', '>= Infinity ?'],
  'every backlog is a reconnect storm': [
    'a burst of connections during losses of another token',
    'isWasted &&',
    '',
  ],
  'stale connections are accepted': ['a gateway at 2x', 'drop(STORM.staleBacklogMs)', 'drop(Infinity)'],
};

for (const [name, [scenario, from, to]] of Object.entries(MUTANTS))
  test(`the model fails if ${name}`, async (t) => {
    // The query makes it a module of its own.
    const file = `base/overload/gate.ts?${encodeURIComponent(name)}`;
    patchOnLoad({ name, file, from, to });
    const mutant = await import(`../../../src/${file}`);
    t.notDeepEqual(violationsOf(scenario, mutant.Gate, 1), []);
  });
