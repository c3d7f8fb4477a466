import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import { COUNTER } from './profiles.ts';
import type { Step } from './steps.ts';
import { named } from './swarm.ts';

/** Sends a steady stream of requests to `nodes`, so that every fault affects a request in flight. */
function* busy(
  random: SeededRandom,
  nodes: readonly NodeId[],
  [from, to]: readonly [number, number],
  pause: number,
  increments: number,
): Generator<Step> {
  for (let at = from; at < to; at += random.next() * 2 * pause) {
    const [node, counter] = [random.pick(nodes), COUNTER];
    if (random.chance(increments)) yield { kind: 'increment', at, node, counter, again: null };
    else yield { kind: 'read', at, node, counter, all: false };
  }
}

/**
 * The coordinator of a change has slow links to the other nodes. They stay in the previous epoch while the new
 * nodes, or the coordinator alone, already accept writes. Some crash just as they learn of the change.
 */
export function drawLaggingVoters(random: SeededRandom): Drawn {
  const nodes = named(random.pick([3, 3, 5]), 'node');
  const spares = named(2, 'spare');
  const coordinator = random.pick(nodes);
  const others = nodes.filter((node) => node !== coordinator);
  const at = random.between(700, 1_500);
  const voters = random.pick([[coordinator], spares, spares.slice(1), [coordinator, ...spares]]);
  const steps: Step[] = [
    // Writes through a distant leader raise a node's timeout, so it waits longer for read replies.
    ...busy(random, random.pick([nodes, [coordinator]]), [100, at], 30, 0.8),
    ...busy(random, others, [at, at + 2_500], 10, random.pick([0, 0.5])),
    ...busy(random, voters, [at, at + 2_500], 10, 0.8),
    { kind: 'change', at, node: coordinator, voters, forgets: false },
  ];
  const far = random.pick([[], others.slice(1), others]);
  const ways = far.map((node) => [coordinator, node] as const);
  steps.push({ kind: 'slow link', at: 0, for: FAULT_PHASE_MS, ways, takes: random.pick([100, 400]) });
  if (random.chance(0.5)) steps.push(...others.flatMap((node) => [...crashes(random, node, at)]));
  const faultRates = {
    loss: random.pick([0, 0.2, 0.5]),
    duplication: 0,
    delay: random.pick([5, 30]),
    flush: random.pick([2, 60]),
  };
  return { nodes, spares, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}

/** Crashes `node` soon after `at`, possibly just as it flushes the next configuration. */
function* crashes(random: SeededRandom, node: NodeId, at: number): Generator<Step> {
  const moment = random.pick(['begins a flush', 'ends a flush', null] as const);
  const stops = { at: at + random.between(5, 900), for: random.pick([5, 50, 500]) };
  if (moment === null) yield { ...stops, kind: 'crash', nodes: [node] };
  else yield { ...stops, kind: 'failpoint', node, moment, with: 'crash' };
}

/** Two coordinators propose different changes, and one crashes when only some voters have its proposal. */
export function drawRivals(random: SeededRandom): Drawn {
  const nodes = named(random.pick([2, 3, 3, 5]), 'node');
  const spares = named(8, 'spare');
  const free = [...spares];
  const steps: Step[] = [...busy(random, nodes, [100, 4_000], 300, 0.8)];
  let wanted = nodes;
  for (let at = random.between(300, 600); at < 4_000; at += random.between(1_200, 1_800)) {
    const [one, other] = [random.pick(wanted), random.pick(wanted)];
    const lists = [one, other].map((node) => [node, ...free.splice(0, random.below(2))]);
    for (const [i, voters] of lists.entries()) {
      const coordinator = i === 0 ? one : other;
      steps.push({
        kind: 'change',
        at: at + i * random.between(0, 60),
        node: coordinator,
        voters,
        forgets: false,
      });
    }
    // The coordinator may crash while flushing the configuration that it just decided.
    const moment = random.pick(['begins a flush', 'ends a flush'] as const);
    const stops = {
      kind: 'failpoint',
      at: at + random.between(0, 100),
      for: 1_000,
      node: one,
      with: 'crash',
    } as const;
    steps.push({ ...stops, moment });
    wanted = lists[0] ?? wanted;
  }
  const faultRates = { loss: random.pick([0.2, 0.6]), duplication: 0, delay: random.pick([5, 30]), flush: 2 };
  return { nodes, spares, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}

/** A node is partitioned, responds with 202 and is removed. It reconnects while the others serve reads. */
export function drawRemovedOrigins(random: SeededRandom): Drawn {
  const nodes = named(random.pick([3, 4]), 'node');
  const spares = named(4, 'spare');
  const free = [...spares];
  const steps: Step[] = [];
  let voters = nodes;
  for (
    let at = random.between(300, 600);
    at < 5_000 && voters.length > 1;
    at += random.between(1_500, 2_000)
  ) {
    const origin = random.pick(voters);
    const stay = voters.filter((node) => node !== origin);
    const lasts = random.between(300, 700);
    const others = [...nodes, ...spares].filter((node) => node !== origin);
    const ways = others.flatMap((other) => [[origin, other] as const, [other, origin] as const]);
    steps.push({ kind: 'cut', at, for: lasts, ways });
    steps.push(...busy(random, [origin], [at, at + lasts], 100, 1));
    voters = random.chance(0.5) ? stay : [...stay, ...free.splice(0, 1)];
    steps.push({ kind: 'change', at: at + 50, node: random.pick(stay), voters, forgets: false });
    steps.push(...busy(random, stay, [at + lasts, at + lasts + 700], 6, 0.1));
  }
  const faultRates = { loss: random.pick([0, 0.2]), duplication: 0, delay: random.pick([20, 60]), flush: 2 };
  return { nodes, spares, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}
