import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import type { Moment } from './host.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import type { Step } from './steps.ts';
import { drawFaultRates, FAULTS, named } from './swarm.ts';

/** What the coordinator, the other voters and the replacement do between the request and the end of the copy. */
const MOMENTS: readonly Moment[] = [
  'begins a flush',
  'ends a flush',
  'sends configuration',
  'sends prepareAll',
  'sends promiseAll',
  'sends catchUp',
  'sends catchUpPage',
];

/** Up to three nodes find damage under client load, and any node may crash at any step of a repair. */
export function drawDamage(random: SeededRandom): Drawn {
  const nodes = named(random.pick([3, 3, 3, 4, 5]), 'node');
  const spares = named(nodes.length, 'replacement');
  const machines = [...nodes, ...spares];
  const counters = named(random.pick([1, 3, 6]), 'counter');
  const steps: Step[] = [];
  const pace = random.pick([20, 80]);
  for (let at = random.next() * 300; at < FAULT_PHASE_MS; at += random.next() * 2 * pace) {
    const [node, again, counter] = [random.pick(machines), random.pick(machines), random.pick(counters)];
    const roll = random.next();
    if (roll < 0.6) steps.push({ kind: 'increment', at, node, counter, again });
    else if (roll < 0.9) steps.push({ kind: 'read', at, node, counter, all: random.chance(0.1) });
    else steps.push({ kind: 'value', at, node, counter });
  }
  const kinds = FAULTS.filter(() => random.chance(0.3));
  if (kinds.length > 0) {
    for (let at = random.between(100, 1_500); at < FAULT_PHASE_MS; at += random.between(100, 2_000))
      // A lost disk waits for an operator, and these runs have none.
      steps.push(
        ...random
          .pick(kinds)(random, machines, at)
          .filter(({ kind }) => kind !== 'wipe'),
      );
  }
  let intact = nodes;
  let [at, moment] = [random.between(600, 2_000), null as Moment | null];
  for (let left = random.pick([1, 1, 2, 2, 3]); left > 0; left -= 1) {
    const node = random.pick(intact);
    intact = intact.filter((other) => other !== node);
    const downtime = random.pick([10, 100, 800]);
    steps.push({ kind: 'damage', at, node, moment, for: downtime, provesDrained: random.chance(0.8) });
    if (random.chance(0.4)) steps.push(...pendingIncrements(random, node, machines, counters, at));
    steps.push(...crashes(random, machines, at + downtime));
    // The next node finds its damage as a donor, or else before, during or after this repair.
    moment = random.chance(0.4) ? random.pick(['sends promiseAll', 'sends catchUpPage'] as const) : null;
    at += downtime + random.between(0, moment === null ? 2_500 : 500);
  }
  const [knowsOnlyAddresses, faultRates] = [random.chance(0.5), drawFaultRates(random)];
  return { nodes, spares, knowsOnlyAddresses, counters, faultRates, steps, minority: 'accept' };
}

/** Isolates `node` until about `end`, so that it responds with 202. */
function* pendingIncrements(
  random: SeededRandom,
  node: NodeId,
  machines: readonly NodeId[],
  counters: readonly string[],
  end: number,
): Generator<Step> {
  const at = Math.max(0, end - 1_000);
  const others = machines.filter((other) => other !== node);
  const ways = others.flatMap((other) => [[node, other] as const, [other, node] as const]);
  yield { kind: 'cut', at, for: random.between(700, 1_200), ways };
  for (let time = at; time < end; time += random.between(50, 300))
    yield { kind: 'increment', at: time, node, counter: random.pick(counters), again: null };
}

function* crashes(random: SeededRandom, machines: readonly NodeId[], from: number): Generator<Step> {
  for (const node of machines.filter(() => random.chance(0.4))) {
    const [at, lasts] = [from + random.between(0, 500), random.pick([10, 200, 1_000])];
    yield { kind: 'failpoint', at, for: lasts, node, moment: random.pick(MOMENTS), with: 'crash' };
  }
}
