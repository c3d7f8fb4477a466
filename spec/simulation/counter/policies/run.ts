/** Runs in which plans change while clients write and a job bills them (docs/internals/state-machine.md, "Assignments" to "Credits"). */

import { ACTIVITY_RETENTION_MS, FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import type { NodeId, Vote } from '../../../../src/consensus/paxos/ballot.ts';
import { recentEntry } from '../../../../src/consensus/register/recent-entries.ts';
import { keptUntil } from '../../../../src/counter/accounts/credits.ts';
import { ERASED_ID } from '../../../../src/counter/entries/activity.ts';
import { type ActivityEntry, decodeContent, NAMESPACES } from '../../../../src/counter/entries/entry.ts';
import { isUnfinishedGroup } from '../../../../src/counter/holds/hold-groups.ts';
import { longestPeriodOf } from '../../../../src/counter/limits/calendar.ts';
import { MAX_HOLD_DELAY_MS } from '../../../../src/counter/limits/meters.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import type { CounterState, CounterTypes } from '../../../../src/counter/state/state.ts';
import { EventQueue } from '../../agenda.ts';
import { converge, settle, waitUntil } from '../../convergence.ts';
import { History } from '../../history.ts';
import { EPOCH } from '../../host.ts';
import { Journal } from '../../journal.ts';
import { countByName } from '../../run.ts';
import type { Observer, Report, Simulation } from '../../simulation.ts';
import { perform } from '../../steps.ts';
import { must, Violation } from '../../violation.ts';
import { calmer, rng } from '../../world.ts';
import type { CounterWorld } from '../cluster.ts';
import { CounterCluster } from '../cluster.ts';
import { Clients } from './clients.ts';
import { drawPolicyPlan, FAULT_PHASE_MS, type PolicyPlan, type PolicyStep } from './plan.ts';
import { type Customer, HISTORY } from './policy.ts';
import { checkActivity, checkCredits, checkReplays } from './votes.ts';

export const POLICIES: Simulation<PolicyPlan> = { draw: drawPolicyPlan, run, simplify: calmer };

/** The virtual milliseconds that a healed cluster may take to respond. */
const TIMEOUT_MS = 8_000;
/** Short, so that recovery races with coordinators. */
const RECOVERY_DELAY_TICKS = 25;

/** A leap is like a pause of all nodes, links and disks: whatever is in flight arrives that much later. */
export class Clock {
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

class PolicyHistory extends History<CounterTypes> {
  /** For each chosen state, a time that no proposer's clock had passed yet. */
  readonly times = new Map<CounterState, number>();
  /** The states of all votes, including those that were never chosen. */
  readonly proposals: CounterState[] = [];
  readonly #clock: Clock;

  constructor(nodes: number, clock: Clock) {
    super(COUNTER_MACHINE, nodes, (state) => isDead(state, clock.latest));
    this.#clock = clock;
  }

  protected override sawVote({ state }: Vote<CounterState>): void {
    this.proposals.push(state);
  }

  protected override chose(_counter: string, { state }: Vote<CounterState>): void {
    this.times.set(state, this.#clock.latest + MAX_CLOCK_SKEW_MS);
    if (state.batches.at(-1)?.isSkipped) this.count('skipped');
  }
}

function isDead({ assignment, exists, ttl, meters, account }: CounterState, now: number): boolean {
  const isKept =
    (account !== undefined && now < keptUntil(account)) ||
    meters.some(({ id, ends }) => now < ends + HISTORY * longestPeriodOf(id as string));
  return assignment === '' && !isKept && (!exists || (ttl?.ends ?? Infinity) <= now);
}

function run(
  { seed, nodes, customers, faultRates, steps }: PolicyPlan,
  { log, tracing }: Observer = {},
): Report {
  const agenda = new EventQueue();
  const clock = new Clock(agenda);
  const history = new PolicyHistory(nodes.length, clock);
  const world: CounterWorld = {
    ...{ nodes, faultRates, agenda, history, tracing },
    spares: [],
    knowsOnlyAddresses: false,
    clusterTime: () => clock.now,
    journal: log === undefined ? null : new Journal(agenda, log),
    rng: (purpose) => rng(seed, purpose),
  };
  const cluster = new CounterCluster(world, {
    minority: 'accept',
    late: new Set(),
    recoveryDelay: RECOVERY_DELAY_TICKS,
  });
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
  must('no exceptions', () => closeBooks(world, cluster, clients, clock, { steps, customers }));
  for (const [counter, account] of clients.accounts) {
    const states = history.chosen.get(counter)?.map(({ state }) => state) ?? [];
    checkReplays(
      account,
      states,
      history.proposals.filter((state) => !history.times.has(state)),
    );
    if (account.customer.lowersBy === 'erase') continue;
    checkCredits(account, states, history.times);
    checkActivity(account, states);
  }
  must('no exceptions', () => forgetErasures(world, cluster, clock));
  const counts = {
    ...Object.fromEntries(history.eventCounts),
    ...countByName(steps.map(({ kind }) => kind)),
  };
  return { seed, nodes: nodes.length, events: agenda.events, counts, convergedIn, virtualMs: agenda.now };
}

/** Once an erase is no longer listed, no node may have its row, or that of a grant that it has removed. */
function forgetErasures(world: CounterWorld, cluster: CounterCluster, clock: Clock): void {
  const erased = [...world.history.chosen].flatMap(([counter, votes]) => {
    const entry = votes.map(({ state }) => recentEntry(state.entries, ERASED_ID)).findLast(Boolean);
    if (!entry) return [];
    const tags = votes.at(-1)?.state.account?.grants.map(({ tag }) => tag) ?? [];
    return { counter, tags, time: (decodeContent(entry.content) as ActivityEntry).time };
  });
  if (erased.length === 0) return;
  const rows = () => [...cluster.hosts].flatMap(({ disk }) => [...disk.entries.values()]);
  const isLeft = ({ counter, id, content }: ReturnType<typeof rows>[number]) => {
    const erase = erased.find((one) => one.counter === counter);
    const grant = id.startsWith(NAMESPACES.grant) ? decodeContent(content) : null;
    if (erase === undefined || grant?.type !== 'grant') return id === ERASED_ID;
    return grant.time <= erase.time && !erase.tags.includes(grant.tag);
  };
  clock.leap(2 * ACTIVITY_RETENTION_MS);
  if (!waitUntil(world, TIMEOUT_MS, () => !rows().some(isLeft)))
    throw new Violation('forgotten', `a row of ${rows().find(isLeft)?.counter} outlasts its erase`);
  world.history.count('erase forgotten');
}

/** Bills all periods, and then lets them expire. Only the assignments and the unspent grants must remain. */
function closeBooks(
  world: CounterWorld,
  cluster: CounterCluster,
  clients: Clients,
  clock: Clock,
  { steps, customers }: Pick<PolicyPlan, 'steps' | 'customers'>,
): void {
  const { length } = (customers[0] as Customer).cycle;
  const eventually = (invariant: string, isTrue: () => boolean) => {
    if (!waitUntil(world, TIMEOUT_MS, isTrue)) throw new Violation(invariant, 'not after the faults stopped');
  };
  // A write that is applied after the leap would open a new period.
  eventually('responds', () => clients.isIdle);
  const stateOf = (counter: string) => world.history.chosen.get(counter)?.at(-1)?.state;
  const isFinished = (counter: string) => !stateOf(counter)?.holds?.groups.some(isUnfinishedGroup);
  eventually('recovers', () => clients.accounts.keys().every(isFinished));
  let isBilled = false;
  clock.leap(2 * length);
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
  clients.checkAllOrNothing();
  clock.leap(HISTORY * length + MAX_HOLD_DELAY_MS);
  for (const [counter, account] of clients.accounts) {
    const { customer, uses } = account;
    const state = stateOf(counter);
    if (customer.expires && state !== undefined && isDead({ ...state, exists: false }, clock.now)) {
      eventually('purged', () => [...cluster.hosts].every(({ disk }) => !disk.counters.has(counter)));
      world.history.count('purged');
    }
    const expected = uses.length + world.nodes.length;
    for (const node of world.nodes) clients.read(node, account);
    eventually('reads', () => uses.length >= expected);
    account.checkAssignments();
  }
}
