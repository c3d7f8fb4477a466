/** Runs in which plans change while clients write and a job bills them (docs/internals/protocol.md, "Assignments" and "Closed periods"). */

import type { CounterState } from '../../../src/counter/register/state.ts';
import { FINAL_AFTER_MS } from '../../../src/limits.ts';
import type { NodeId, Vote } from '../../../src/paxos/ballot.ts';
import { EventQueue } from '../agenda.ts';
import { Cluster } from '../cluster.ts';
import { converge, settle, waitUntil } from '../convergence.ts';
import { History } from '../history.ts';
import { EPOCH } from '../host.ts';
import { Journal } from '../journal.ts';
import { countByName } from '../run.ts';
import type { Observer, Report, Simulation } from '../simulation.ts';
import { perform } from '../steps.ts';
import { must, Violation } from '../violation.ts';
import { calmer, rng, type World } from '../world.ts';
import { Clients } from './clients.ts';
import { drawPolicyPlan, FAULT_PHASE_MS, type PolicyPlan, type PolicyStep } from './plan.ts';
import { HALF_HOUR, HISTORY } from './policy.ts';

export const POLICIES: Simulation<PolicyPlan> = { draw: drawPolicyPlan, run, simplify: calmer };

const HOUR = 2 * HALF_HOUR;
/** The virtual milliseconds that a healed cluster may take to respond. */
const TIMEOUT_MS = 8_000;

/** A leap is like a pause of all nodes, links and disks: whatever is in flight arrives that much later. */
class Clock {
  readonly #agenda: EventQueue;
  #leaped = 0;
  #peak = 0;

  constructor(agenda: EventQueue) {
    this.#agenda = agenda;
  }

  get now(): number {
    return Math.floor(EPOCH + this.#agenda.now + this.#leaped);
  }

  /** The latest time that it has shown. */
  get latest(): number {
    return Math.max(this.#peak, this.now);
  }

  leap(by: number): void {
    this.#peak = this.latest;
    this.#leaped += by;
  }
}

class PolicyHistory extends History {
  protected override chose(_counter: string, { state }: Vote<CounterState>): void {
    if (state.batches.at(-1)?.isSkipped) this.count('skipped');
  }
}

function run(
  { seed, nodes, customers, faultRates, steps }: PolicyPlan,
  { log, tracing }: Observer = {},
): Report {
  const agenda = new EventQueue();
  const clock = new Clock(agenda);
  const history = new PolicyHistory(
    nodes.length,
    ({ assignment, exists, ttl }) =>
      assignment === '' && (!exists || (ttl?.ends ?? Infinity) <= clock.latest),
  );
  const world: World = {
    ...{ nodes, faultRates, agenda, history, tracing },
    spares: [],
    knowsOnlyAddresses: false,
    areBounded: false,
    clusterTime: () => clock.now,
    journal: log === undefined ? null : new Journal(agenda, log),
    rng: (purpose) => rng(seed, purpose),
  };
  const cluster = new Cluster(world, { minority: 'accept', late: new Set() });
  const clients = new Clients(world, cluster, customers, () => clock.latest);
  const take = (step: PolicyStep) => {
    if (step.kind === 'request') clients.request(step);
    else if (step.kind === 'report') clients.report(step.node, step.all);
    else if (step.kind === 'leap') clock.leap(step.by);
    else if (step.kind === 'period ends') clock.leap(step.every - ((clock.now + step.before) % step.every));
    else perform(step, cluster, world);
  };
  for (const step of steps) agenda.after(step.at, () => cluster.isHealed || take(step));
  must('no exceptions', () => agenda.runUntil(FAULT_PHASE_MS));
  cluster.heal();
  must('converges', () => converge(world, cluster));
  must('settles', () => settle(world, cluster, TIMEOUT_MS));
  const convergedIn = Math.round(agenda.now - FAULT_PHASE_MS);
  must('no exceptions', () => closeBooks(world, cluster, clients, clock, steps));
  const counts = {
    ...Object.fromEntries(history.eventCounts),
    ...countByName(steps.map(({ kind }) => kind)),
  };
  return { seed, nodes: nodes.length, events: agenda.events, counts, convergedIn, virtualMs: agenda.now };
}

/** Bills all periods, and then lets them expire. Only the assignments must remain. */
function closeBooks(
  world: World,
  cluster: Cluster,
  clients: Clients,
  clock: Clock,
  steps: readonly PolicyStep[],
): void {
  const eventually = (invariant: string, isTrue: () => boolean) => {
    if (!waitUntil(world, TIMEOUT_MS, isTrue)) throw new Violation(invariant, 'not after the faults stopped');
  };
  // A write that is applied after the leap would open a new period.
  eventually('responds', () => clients.isIdle);
  let isBilled = false;
  clock.leap(2 * HOUR);
  clients.report(world.nodes[0] as NodeId, true, () => {
    isBilled = true;
  });
  eventually('reports', () => isBilled);
  const stepsBack = (kind: string) =>
    steps.some((step) => step.kind === kind && 'by' in step && step.by < -FINAL_AFTER_MS);
  for (const account of clients.accounts.values()) {
    account.checkAssignments();
    account.checkBills(stepsBack('leap') ? 'set back' : stepsBack('wall clock') ? 'far apart' : 'close');
  }
  clock.leap(HISTORY * HOUR);
  for (const [counter, account] of clients.accounts) {
    const { customer, uses } = account;
    if (customer.expires && world.history.chosen.get(counter)?.at(-1)?.state.assignment === '') {
      eventually('purged', () => [...cluster.hosts].every(({ disk }) => !disk.counters.has(counter)));
      world.history.count('purged');
    }
    const expected = uses.length + world.nodes.length;
    for (const node of world.nodes) clients.read(node, account);
    eventually('reads', () => uses.length >= expected);
    account.checkAssignments();
  }
}
