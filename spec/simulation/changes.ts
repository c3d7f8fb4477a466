import type { NodeId } from '../../src/paxos/ballot.ts';
import type { SeededRandom } from '../history/random.ts';
import { type Drawn, FAULTS_FOR } from './plan.ts';
import type { Step } from './steps.ts';
import { drawWeather, FAULTS, named } from './swarm.ts';

const MOST_NODES = 5;

/** The nodes are changed again and again, by drivers that may fail, while disks are lost and clients count. */
export function drawChanges(random: SeededRandom): Drawn {
  const nodes = named(random.pick([1, 1, 2, 3, 3, 3, 4, 5]), 'node');
  const spares = named(8, 'spare');
  const areStrangers = random.chance(0.5);
  const machines = [...nodes, ...spares];
  const counters = named(random.pick([1, 3, 6]), 'counter');
  const steps: Step[] = [];
  const pace = random.pick([20, 80]);
  // Machines that are no nodes yet, or no longer, refuse: clients try another one.
  for (let at = random.next() * 300; at < FAULTS_FOR; at += random.next() * 2 * pace) {
    const [node, again, counter] = [random.pick(machines), random.pick(machines), random.pick(counters)];
    const dice = random.next();
    if (dice < 0.6) steps.push({ kind: 'increment', at, node, counter, again });
    else if (dice < 0.9) steps.push({ kind: 'read', at, node, counter, all: false });
    else steps.push({ kind: 'value', at, node, counter });
  }
  const kinds = FAULTS.filter(() => random.chance(0.3));
  if (kinds.length > 0) {
    for (let at = random.between(100, 1_500); at < FAULTS_FOR; at += random.between(100, 2_000))
      steps.push(...random.pick(kinds)(random, machines, at));
  }
  steps.push(...changes(random, nodes, spares));
  if (areStrangers && random.chance(0.3)) steps.push(unmet(random, nodes));
  for (const node of spares)
    if (random.chance(0.15)) steps.push({ kind: 'configure', at: random.between(500, FAULTS_FOR), node });
  const minority = random.chance(0.8) ? 'accept' : 'refuse';
  return { nodes, spares, areStrangers, counters, climate: drawWeather(random), steps, minority };
}

/** A node counts by itself before any other one has met it. It may be removed meanwhile. */
function unmet(random: SeededRandom, nodes: readonly NodeId[]): Step {
  const node = random.pick(nodes);
  const others = nodes.filter((other) => other !== node);
  const ways = others.flatMap((other) => [[node, other] as const, [other, node] as const]);
  return { kind: 'cut', at: 0, for: random.between(300, FAULTS_FOR), ways };
}

/** Each change starts from the list that the last one asked for, although that one may have failed. */
function* changes(
  random: SeededRandom,
  nodes: readonly NodeId[],
  spares: readonly NodeId[],
): Generator<Step> {
  let wanted = nodes;
  let used = 0;
  const rare = random.pick([300, 1_500]);
  const forgets = random.chance(0.2);
  for (let at = random.between(50, 1_500); at < FAULTS_FOR - 500; at += random.between(rare, 2 * rare)) {
    // The next list may have that machine again, with an empty disk.
    if (random.chance(0.15))
      yield { kind: 'wipe', at: at - random.between(0, 50), node: random.pick(wanted) };
    const drivers = random.chance(0.2) ? [random.pick(wanted), random.pick(wanted)] : [random.pick(wanted)];
    for (const node of drivers) {
      const stay = wanted.filter(() => random.chance(0.7));
      const more = random.below(3);
      const voters = [...stay, ...spares.slice(used, used + more)].slice(0, MOST_NODES);
      used += more;
      if (voters.length === 0) continue;
      // Any machine that may be a node of the cluster by now can drive.
      for (const driver of new Set([node, ...wanted])) {
        yield { kind: 'change', at, node: driver, voters, forgets };
        if (random.chance(0.5)) break;
      }
      wanted = voters;
    }
  }
}
