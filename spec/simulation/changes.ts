import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import type { Step } from './steps.ts';
import { drawFaultRates, FAULTS, named } from './swarm.ts';

const MAX_NODES = 5;

/** Repeated membership changes under client load, with coordinators that may fail and disks that may be lost. */
export function drawChanges(random: SeededRandom): Drawn {
  const nodes = named(random.pick([1, 1, 2, 3, 3, 3, 4, 5]), 'node');
  const spares = named(8, 'spare');
  const knowsOnlyAddresses = random.chance(0.5);
  const machines = [...nodes, ...spares];
  const counters = named(random.pick([1, 3, 6]), 'counter');
  const steps: Step[] = [];
  const pace = random.pick([20, 80]);
  // Machines that are not members reject requests, and their clients retry elsewhere.
  for (let at = random.next() * 300; at < FAULT_PHASE_MS; at += random.next() * 2 * pace) {
    const [node, again, counter] = [random.pick(machines), random.pick(machines), random.pick(counters)];
    const roll = random.next();
    if (roll < 0.6) steps.push({ kind: 'increment', at, node, counter, again });
    else if (roll < 0.9) steps.push({ kind: 'read', at, node, counter, all: false });
    else steps.push({ kind: 'value', at, node, counter });
  }
  const kinds = FAULTS.filter(() => random.chance(0.3));
  if (kinds.length > 0) {
    for (let at = random.between(100, 1_500); at < FAULT_PHASE_MS; at += random.between(100, 2_000))
      steps.push(...random.pick(kinds)(random, machines, at));
  }
  steps.push(...changes(random, nodes, spares));
  if (knowsOnlyAddresses && random.chance(0.3)) steps.push(unmet(random, nodes));
  for (const node of spares)
    if (random.chance(0.15)) steps.push({ kind: 'configure', at: random.between(500, FAULT_PHASE_MS), node });
  const minority = random.chance(0.8) ? 'accept' : 'reject';
  return { nodes, spares, knowsOnlyAddresses, counters, faultRates: drawFaultRates(random), steps, minority };
}

/**
 * Isolates a node from the start, so it accepts writes before any peer knows it. It may be removed meanwhile.
 */
function unmet(random: SeededRandom, nodes: readonly NodeId[]): Step {
  const node = random.pick(nodes);
  const others = nodes.filter((other) => other !== node);
  const ways = others.flatMap((other) => [[node, other] as const, [other, node] as const]);
  return { kind: 'cut', at: 0, for: random.between(300, FAULT_PHASE_MS), ways };
}

/** Each change starts from the membership that the previous one requested, even if that one failed. */
export function* changes(
  random: SeededRandom,
  nodes: readonly NodeId[],
  spares: readonly NodeId[],
): Generator<Step> {
  let wanted = nodes;
  let used = 0;
  const rare = random.pick([300, 1_500]);
  const forgets = random.chance(0.2);
  for (let at = random.between(50, 1_500); at < FAULT_PHASE_MS - 500; at += random.between(rare, 2 * rare)) {
    // The next configuration may include this machine again, with an empty disk.
    if (random.chance(0.15))
      yield { kind: 'wipe', at: at - random.between(0, 50), node: random.pick(wanted) };
    const coordinators = random.chance(0.2)
      ? [random.pick(wanted), random.pick(wanted)]
      : [random.pick(wanted)];
    for (const node of coordinators) {
      const stay = wanted.filter(() => random.chance(0.7));
      const more = random.below(3);
      const voters = [...stay, ...spares.slice(used, used + more)].slice(0, MAX_NODES);
      used += more;
      if (voters.length === 0) continue;
      // Any machine that may be a member by now can coordinate the change.
      for (const coordinator of new Set([node, ...wanted])) {
        yield { kind: 'change', at, node: coordinator, voters, forgets };
        if (random.chance(0.5)) break;
      }
      wanted = voters;
    }
  }
}
