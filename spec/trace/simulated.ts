/** Records traces of simulated clusters. */

import { nameOf } from '../../src/consensus/cluster/configuration.ts';
import { firstMembership } from '../../src/consensus/cluster/membership.ts';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { Store } from '../../src/consensus/store/store.ts';
import type { TraceEvent } from '../../src/service/trace/events.ts';
import { TraceRecorder } from '../../src/service/trace/recorder.ts';
import { HISTORY_ENTRIES } from '../simulation/counter/history/run.ts';
import { ENTRIES, LIFECYCLE, RESIZES, SCRIPTS } from '../simulation/counter/lifecycle/run.ts';
import { POLICIES } from '../simulation/counter/policies/run.ts';
import { run } from '../simulation/counter/run.ts';
import { drawPlan, type Plan } from '../simulation/plan.ts';
import type { AnyPlan, Simulation } from '../simulation/simulation.ts';
import { traceOf } from './read.ts';

/** Each node's trace lines. */
export type Recorded = ReadonlyMap<NodeId, string[]>;

export function recordSeed(seed: number, change: (plan: Plan) => Plan = (plan) => plan): Recorded {
  return record(change(drawPlan(seed)));
}

export function record(plan: Plan): Recorded {
  const { lines, tracing } = recording(plan.nodes);
  run(withoutLoss(plan), { tracing });
  return lines;
}

/** A run in which counters are deleted, expire, are purged and come back. */
export function recordLifecycle(seed: number): Recorded {
  return recordRun(LIFECYCLE, seed);
}

/** The same with keys, sequences, holds, limits and all-or-nothing requests. */
export function recordEntriesSeed(seed: number): Recorded {
  return recordRun(ENTRIES, seed);
}

/** The same with resized holds. */
export function recordResizesSeed(seed: number): Recorded {
  return recordRun(RESIZES, seed);
}

/** The same with scripts. */
export function recordScriptsSeed(seed: number): Recorded {
  return recordRun(SCRIPTS, seed);
}

/** A run in which plans change and periods close. */
export function recordPoliciesSeed(seed: number): Recorded {
  return recordRun(POLICIES, seed);
}

/** A run in which history entries are written, replaced and purged. */
export function recordHistorySeed(seed: number): Recorded {
  return recordRun(HISTORY_ENTRIES, seed);
}

function recordRun<P extends AnyPlan & Pick<Plan, 'nodes'>>(
  simulation: Simulation<P>,
  seed: number,
): Recorded {
  const plan = simulation.draw(seed);
  const { lines, tracing } = recording(plan.nodes);
  simulation.run(plan, { tracing });
  return lines;
}

/**
 * Collects the traces of a cluster that starts with the nodes `first` and runs in this process. A single count of all
 * events is a valid logical clock, since causes always precede their effects.
 */
export function recording(first: readonly NodeId[]) {
  const lines = new Map<NodeId, string[]>(first.map((node) => [node, []]));
  const after = new Map<NodeId, string>();
  let clock = 0;
  const tracing = (node: NodeId, { incarnation, identity, membership }: Store) => {
    if (!lines.has(node)) lines.set(node, []);
    let number = 0;
    const note = (counter: string | null, event: TraceEvent) => {
      number += 1;
      clock += 1;
      after.set(node, `${incarnation}.${number}`);
      const head = { node, incarnation, number, clock, ...(counter === null ? {} : { counter }) };
      lines.get(node)?.push(JSON.stringify({ ...head, ...event }));
    };
    const last = after.get(node) ?? null;
    const { configuration, stores } = membership ?? firstMembership(node, node, first);
    const nodes = configuration.voters.map((member) => nameOf(member, stores));
    note(null, { event: 'started', address: node, nodes, store: identity, after: last });
    return new TraceRecorder({ note, flush: () => {} }, node);
  };
  return { lines, tracing };
}

/** Removes disk losses, because a lost disk takes the node's trace with it. */
function withoutLoss(plan: Plan): Plan {
  return { ...plan, steps: plan.steps.filter(({ kind }) => kind !== 'wipe') };
}

export function tracesOf(recorded: Recorded) {
  return [...recorded].map(([node, lines]) => traceOf(node, lines));
}
