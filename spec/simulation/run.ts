import type { StateMachine } from '../../src/consensus/register/machine.ts';
import type { Types } from '../../src/consensus/register/state.ts';
import { kept } from '../history/kept.ts';
import { linearizable } from '../history/linearizable.ts';
import { monotone } from '../history/monotone.ts';
import { recorded } from '../history/recorded.ts';
import { EventQueue } from './agenda.ts';
import type { Cluster, ClusterOptions } from './cluster.ts';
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

/** Longer than the timeout of a read. */
const LAST_REQUESTS_MS = 4_000;

const FINAL_CHECKS = { chain, once, shown, linearizable, recorded, monotone };

type CreateCluster<T extends Types> = (world: World<T>, options: Plan & ClusterOptions) => Cluster;

/** The simulation of increments and reads, which works with any state machine. */
export function incrementsOn<T extends Types>(machine: StateMachine<T>, createCluster: CreateCluster<T>) {
  return {
    draw: drawPlan,
    run: (plan: Plan, observer: Observer = {}) => run(machine, createCluster, plan, observer),
    simplify: (plan) => [...calmer(plan), ...withFewerCounters(plan)],
  } satisfies Simulation<Plan>;
}

function withFewerCounters(plan: Plan): Plan[] {
  if (plan.counters.length === 1) return [];
  return plan.counters.map((counter) => ({
    ...plan,
    counters: plan.counters.filter((other) => other !== counter),
    steps: plan.steps.filter((step) => !('counter' in step && step.counter === counter)),
  }));
}

/** Checks safety under faults, then stops the faults and checks liveness. Throws a Violation on failure. */
function run<T extends Types>(
  machine: StateMachine<T>,
  createCluster: CreateCluster<T>,
  plan: Plan,
  { log, tracing }: Observer,
): RunReport {
  const { seed, nodes, counters, steps } = plan;
  const agenda = new EventQueue();
  const history = new History(machine, nodes.length);
  const world: World<T> = {
    nodes,
    spares: plan.spares ?? [],
    knowsOnlyAddresses: plan.knowsOnlyAddresses ?? false,
    agenda,
    history,
    journal: log === undefined ? null : new Journal(agenda, log),
    faultRates: plan.faultRates,
    tracing,
    rng: (purpose) => rng(seed, purpose),
  };
  return must('no exceptions', () => {
    const late = new Set(steps.flatMap((step) => (step.kind === 'configure' ? [step.node] : [])));
    const cluster = createCluster(world, { ...plan, late });
    for (const step of steps) agenda.after(step.at, () => perform(step, cluster, world));
    agenda.runUntil(FAULT_PHASE_MS);
    cluster.heal();
    const isRepaired = must('repaired', () => cluster.repairs.finish());
    const { finals, convergedIn } = (isRepaired ? recover : awaitRestore)(world, cluster, counters);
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

interface Ending {
  /** The total of each counter. */
  readonly finals: ReadonlyMap<string, bigint>;
  readonly convergedIn: number;
}

function recover(world: World, cluster: Cluster, counters: readonly string[]): Ending {
  must('converges', () => converge(world, cluster));
  must('settles', () => settle(world, cluster));
  const convergedIn = world.agenda.now - FAULT_PHASE_MS;
  must('quiet', () => fallSilent(world, cluster));
  must('serves', () => serveEverywhere(world, cluster, counters));
  must('value converges', () => valueEverywhere(world, cluster, counters));
  const finals = must('agrees', () => readEverywhere(world, cluster, counters));
  return { finals, convergedIn };
}

/** Too many nodes are damaged. Requests may fail from now on, but the final checks apply to any response that they get. */
function awaitRestore({ agenda, history }: World, cluster: Cluster, counters: readonly string[]): Ending {
  history.count('needs a restore');
  for (const { node } of cluster.hosts) {
    for (const counter of counters) {
      cluster.increment(node, counter, null);
      cluster.read(node, counter, false);
      cluster.value(node, counter);
    }
  }
  agenda.runUntil(agenda.now + LAST_REQUESTS_MS);
  // Without a majority, a 202 stays pending on its node.
  for (const { node } of cluster.hosts) history.release(node);
  const totalOf = (counter: string) => history.chosen.get(counter)?.at(-1)?.state.total ?? 0n;
  return { finals: new Map(counters.map((counter) => [counter, totalOf(counter)])), convergedIn: 0 };
}

export function countByName(names: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}
