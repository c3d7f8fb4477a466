import { kept } from '../history/kept.ts';
import { linearizable } from '../history/linearizable.ts';
import { monotone } from '../history/monotone.ts';
import { recorded } from '../history/recorded.ts';
import { EventQueue } from './agenda.ts';
import { Cluster } from './cluster.ts';
import {
  converge,
  fallSilent,
  readEverywhere,
  serveEverywhere,
  settle,
  valueEverywhere,
} from './convergence.ts';
import { History } from './history.ts';
import { chain } from './invariants/chain.ts';
import { once } from './invariants/once.ts';
import { shown } from './invariants/shown.ts';
import { Journal } from './journal.ts';
import { drawPlan, FAULT_PHASE_MS, type Plan } from './plan.ts';
import type { Observer, Report, Simulation } from './simulation.ts';
import { perform } from './steps.ts';
import { must } from './violation.ts';
import { calmer, rng, type World } from './world.ts';

export interface RunReport extends Report {
  readonly chosen: number;
  /** The highest latency of a committed increment, in milliseconds. */
  readonly slowestIncrement: number;
}

const FINAL_CHECKS = { chain, once, shown, linearizable, recorded, monotone };

export const BASIC: Simulation<Plan> = {
  draw: drawPlan,
  run,
  simplify: (plan) => [...calmer(plan), ...withFewerCounters(plan)],
};

function withFewerCounters(plan: Plan): Plan[] {
  if (plan.counters.length === 1) return [];
  return plan.counters.map((counter) => ({
    ...plan,
    counters: plan.counters.filter((other) => other !== counter),
    steps: plan.steps.filter((step) => !('counter' in step && step.counter === counter)),
  }));
}

export function runSeed(seed: number): RunReport {
  return run(drawPlan(seed));
}

/** Checks safety under faults, then stops the faults and checks liveness. Throws a Violation on failure. */
export function run(plan: Plan, { log, tracing }: Observer = {}): RunReport {
  const { seed, nodes, counters, steps } = plan;
  const agenda = new EventQueue();
  const history = new History(nodes.length);
  const world: World = {
    nodes,
    spares: plan.spares ?? [],
    knowsOnlyAddresses: plan.knowsOnlyAddresses ?? false,
    areBounded: plan.areBounded ?? false,
    agenda,
    history,
    journal: log === undefined ? null : new Journal(agenda, log),
    faultRates: plan.faultRates,
    tracing,
    rng: (purpose) => rng(seed, purpose),
  };
  return must('no exceptions', () => {
    const late = new Set(steps.flatMap((step) => (step.kind === 'configure' ? [step.node] : [])));
    const cluster = new Cluster(world, { ...plan, late });
    for (const step of steps) agenda.after(step.at, () => perform(step, cluster, world));
    agenda.runUntil(FAULT_PHASE_MS);
    cluster.heal();
    must('converges', () => converge(world, cluster));
    must('settles', () => settle(world, cluster));
    const convergedIn = agenda.now - FAULT_PHASE_MS;
    must('quiet', () => fallSilent(world, cluster));
    must('serves', () => serveEverywhere(world, cluster, counters));
    must('value converges', () => valueEverywhere(world, cluster, counters));
    const finals = must('agrees', () => readEverywhere(world, cluster, counters));
    for (const [invariant, check] of Object.entries(FINAL_CHECKS)) must(invariant, () => check(history));
    must('kept', () => kept(history, finals));
    return {
      seed,
      nodes: nodes.length,
      events: agenda.events,
      chosen: [...history.chosen.values()].reduce((sum, votes) => sum + votes.length, 0),
      counts: {
        ...Object.fromEntries(history.eventCounts),
        ...countByName([
          ...steps.map(({ kind }) => kind).filter((kind) => !['increment', 'read', 'value'].includes(kind)),
          ...history.operations.map(({ kind, outcome }) => `${kind} ${outcome}`),
        ]),
      },
      convergedIn,
      slowestIncrement: history.operations.reduce(
        (slowest, { outcome, start, end }) =>
          outcome === 'counted' ? Math.max(slowest, end - start) : slowest,
        0,
      ),
      virtualMs: agenda.now,
    };
  });
}

export function countByName(names: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}
