/** Runs in which counters are deleted, expire, are purged and come back, under every kind of fault. */

import type { PeerMessage } from '../../../../src/consensus/cluster/messages.ts';
import type { Engine } from '../../../../src/consensus/engine/engine.ts';
import type { LoadedCounter } from '../../../../src/consensus/engine/loaded-counter.ts';
import type { CounterEffect } from '../../../../src/consensus/engine/tracer.ts';
import type { NodeId, Vote } from '../../../../src/consensus/paxos/ballot.ts';
import type { Effect } from '../../../../src/consensus/paxos/effects.ts';
import type { RegisterMachine } from '../../../../src/consensus/paxos/environment.ts';
import { registerMachine } from '../../../../src/consensus/register/machine.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import type { CounterState, CounterTypes } from '../../../../src/counter/state/state.ts';
import { visibleValue } from '../../../../src/counter/value.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import { EventQueue } from '../../agenda.ts';
import { finishChanges, settle, waitUntil } from '../../convergence.ts';
import { nameOf } from '../../history.ts';
import { EPOCH } from '../../host.ts';
import { Journal } from '../../journal.ts';
import { FAULT_PHASE_MS } from '../../plan.ts';
import { countByName } from '../../run.ts';
import { typeOf } from '../../sending.ts';
import { type Observer, type Report, violationIn } from '../../simulation.ts';
import { perform } from '../../steps.ts';
import { must } from '../../violation.ts';
import type { Recorder } from '../../world.ts';
import { calmer, rng } from '../../world.ts';
import { CounterCluster } from '../cluster.ts';
import { Clients, type LifecycleWorld } from './clients.ts';
import { MAX_LATENESS_MS } from './coordinators.ts';
import { EntryClients } from './entry-clients.ts';
import { Consumers } from './feed.ts';
import { batchWrite, Ledger, type Proposer } from './ledger.ts';
import {
  DAY_MS,
  drawEntries,
  drawFeed,
  drawLifecycle,
  drawResizes,
  drawRuns,
  drawScripts,
  type Lag,
  type LifecyclePlan,
  type LifecycleStep,
  MAX_ERROR_MS,
  type Mischief,
  planOf,
  type Scenario,
  withLostDisks,
} from './plan.ts';
import { countMerge } from './run-counts.ts';
import { ScriptClients } from './script-clients.ts';

/** Virtual milliseconds in which a healed cluster must count all 202s, and then purge all dead records. */
const COMMIT_TIMEOUT_MS = 15_000;
const PURGE_TIMEOUT_MS = 5_000;
/** Longer than any TTL plus the retention of keys. */
const LAST_LEAP_MS = 3 * DAY_MS;
/** How long clients wait between retries once the faults have stopped, and for how long they keep trying. */
const RETRY_INTERVAL_MS = 1_100;
/** In this time, an all-or-nothing request must finish without a retry (docs/reference/guarantees.md). */
const RECOVERY_TIMEOUT_MS = 10_000;
const ANSWER_TIMEOUT_MS = 20_000;

export const LIFECYCLE = simulationOf(drawLifecycle, 'lifecycle');
/** Adds keys, sequences, holds, limits and all-or-nothing requests. */
export const ENTRIES = simulationOf(drawEntries, 'plan with entries');
/** Adds resizes of holds. */
export const RESIZES = simulationOf(drawResizes, 'plan with resizes');
/** Adds scripts. A run ends with all nodes contending for one counter. */
export const SCRIPTS = simulationOf(drawScripts, 'plan with scripts');
/** Adds consumers of the change feed. */
export const FEED = simulationOf(drawFeed, 'plan with consumers');
/** Adds crowds of requests for many counters. */
export const RUNS = simulationOf(drawRuns, 'plan with crowds');

function simulationOf(drawScenario: (random: SeededRandom) => Scenario, purpose: string) {
  const scenarioOf = (seed: number) => drawScenario(rng(seed, purpose));
  return {
    draw: (seed: number) => planOf(seed, scenarioOf(seed)),
    drawWithLostDisks: (seed: number) =>
      planOf(seed, withLostDisks(scenarioOf(seed), rng(seed, 'lost disks'))),
    run,
    pin,
    simplify,
  };
}

function pin(plan: LifecyclePlan): LifecyclePlan {
  const steps: LifecycleStep[] = [];
  violationIn(() => run(plan, {}, steps));
  return { ...plan, steps };
}

function simplify(plan: LifecyclePlan): LifecyclePlan[] {
  const scripts = plan.scripts && { ...plan.scripts, stalls: 0, postpones: 0, rejects: 0, slow: 0 };
  const changes = [{ late: 0 }, { replayed: 0 }, { slowType: '' }, { lossyType: '' }, { scripts }];
  return [...calmer(plan), ...changes.map((change) => ({ ...plan, ...change }))];
}

/** Throws a Violation on failure. Adds each step that it reaches to `pinned`. */
function run(plan: LifecyclePlan, { log, tracing }: Observer = {}, pinned: LifecycleStep[] = []): Report {
  const { seed, nodes, spares, faultRates, steps, settings } = plan;
  const agenda = new EventQueue();
  const journal = log === undefined ? null : new Journal(agenda, log);
  let [leaped, latest] = [0, 0];
  const clusterTime = () => EPOCH + agenda.now + leaped;
  const leap = (by: number) => {
    latest = Math.max(latest, clusterTime());
    leaped += by;
    journal?.note(`> all clocks step by ${by} ms`);
  };
  const history = new Ledger(nodes, () => Math.max(latest, clusterTime()) + MAX_ERROR_MS);
  const proposerAt = (node: NodeId, { chosen }: LoadedCounter): Proposer => {
    const { proc, disk } = cluster.host(node);
    return {
      chosen: chosen as Vote<CounterState> | null,
      horizon: proc?.core.status.horizon ?? 0,
      closed: proc?.core.status.closed ?? [],
      isFull: disk.entries.size >= (settings.maxEntries ?? Infinity),
      maxRecentBytes: settings.maxRecentBytes ?? Infinity,
    };
  };
  const world: LifecycleWorld = {
    ...{ nodes, spares, faultRates, agenda, history, journal, clusterTime, leap },
    knowsOnlyAddresses: false,
    tracing: (node, store) =>
      proposalsTo(history, (loaded) => proposerAt(node, loaded), tracing?.(node, store)),
    rng: (purpose) => rng(seed, purpose),
  };
  const cluster = new CounterCluster(world, { ...settings, late: new Set() });
  for (const host of cluster.hosts) host.turnDelay = plan.crowds?.turnDelay ?? 0;
  const convergedIn = must('no exceptions', () =>
    play(world, cluster, plan, schedule(world, cluster, plan, pinned)),
  );
  const counts = {
    ...Object.fromEntries(history.eventCounts),
    ...countByName(steps.map(({ kind }) => kind)),
  };
  return { seed, nodes: nodes.length, events: agenda.events, counts, convergedIn, virtualMs: agenda.now };
}

interface AllClients {
  readonly plain: Clients;
  readonly entries: EntryClients | null;
  readonly scripts: ScriptClients | null;
  readonly consumers: Consumers | null;
}

function schedule(
  world: LifecycleWorld,
  cluster: CounterCluster,
  plan: LifecyclePlan,
  pinned: LifecycleStep[],
): AllClients {
  const plain = new Clients(world, cluster, plan);
  const all = {
    plain,
    entries: plan.entries && new EntryClients(world, cluster, plain, plan.entries, storesHoldIds(plan)),
    scripts: plan.scripts && new ScriptClients(world, cluster, plain, plan.scripts),
    consumers: plan.feed ? new Consumers(world, cluster, plan.counters, plan.feed) : null,
  };
  const lags: Lag[] = [];
  cluster.network.intercept = interceptor(world, cluster, plan, lags);
  const take = (step: LifecycleStep) => {
    if (step.kind === 'request') {
      const clients = all[step.type];
      if (clients === null) throw new RangeError(`the plan has no workload for ${step.type}`);
      if (step.random !== undefined) clients.random.state = step.random;
      pinned.push({ ...step, random: clients.random.state });
      clients.request();
      return;
    }
    pinned.push(step);
    if (step.kind === 'leap') world.leap(step.by);
    else if (step.kind === 'lag') lags.push(step);
    else if (!cluster.isHealed) perform(step, cluster, world);
  };
  for (const step of plan.steps) world.agenda.after(step.at, () => take(step));
  return all;
}

/** Returns the milliseconds from the end of the faults until the cluster converged. */
function play(
  world: LifecycleWorld,
  cluster: CounterCluster,
  { counters, entries }: LifecyclePlan,
  { plain: clients, entries: entryClients, scripts: scriptClients, consumers }: AllClients,
): number {
  const { agenda, history, leap } = world;
  agenda.runUntil(FAULT_PHASE_MS);
  history.checkChain();
  cluster.heal();
  const eventually = (invariant: string, within: number, problem: () => string | null) =>
    must(invariant, () => {
      if (!waitUntil(world, within, () => problem() === null)) throw new Error(problem() as string);
    });
  eventually('converges', COMMIT_TIMEOUT_MS, () => clients.unfinished ?? scriptClients?.unanswered ?? null);
  must('changed', () => finishChanges(world, cluster));
  must('settles', () => settle(world, cluster, COMMIT_TIMEOUT_MS));
  const convergedIn = agenda.now - FAULT_PHASE_MS;
  if (entryClients !== null) {
    // Links are TCP connections. Every reordered advance costs a follower a catch-up, which evictions may have to wait for.
    // With tiny pages and space for one recent entry, the retries could then take a minute.
    world.faultRates = { ...world.faultRates, isOrdered: true };
    eventually('recovers', RECOVERY_TIMEOUT_MS, () => entryClients.unfinished);
    must('answered', () => answerAll(world, entryClients));
    eventually('recovers', RECOVERY_TIMEOUT_MS, () => entryClients.unfinished);
    eventually('converges', COMMIT_TIMEOUT_MS, () => clients.unfinished);
    must('settles', () => settle(world, cluster, COMMIT_TIMEOUT_MS));
    entryClients.check();
  }
  if (scriptClients !== null) contend(world, cluster, scriptClients);
  must('feed', () => consumers?.finish());
  const hosts = () => cluster.members.map((node) => cluster.host(node));
  for (const counter of counters) {
    const { length } = history.truth(counter);
    for (const host of hosts()) clients.value(host, counter, length);
  }
  must('changed', () => forgetLostNodes(world, cluster));
  // A hold that arrived after the leap would not have expired.
  if (entries !== null) agenda.runUntil(Math.max(agenda.now, FAULT_PHASE_MS + MAX_LATENESS_MS));
  leap(LAST_LEAP_MS);
  eventually('purges', PURGE_TIMEOUT_MS, () => unpurged(cluster, world.clusterTime()));
  entryClients?.checkNothingHeld();
  for (const counter of counters) clients.read(world.rng(counter).pick(hosts()), counter);
  eventually('converges', COMMIT_TIMEOUT_MS, () => clients.unfinished);
  history.checkChain();
  scriptClients?.check();
  return convergedIn;
}

/** Fairness needs one leader that all nodes can reach, because a reservation ends with its ballot. */
function contend(world: LifecycleWorld, cluster: CounterCluster, clients: ScriptClients): void {
  waitUntil(world, COMMIT_TIMEOUT_MS, () => cluster.network.isSettled);
  must('settles', () => settle(world, cluster));
  clients.contend();
  must('changed', () => finishChanges(world, cluster));
  must('settles', () => settle(world, cluster));
}

/** Does the operator's part. Until a lost node is gone, no record with one of its last batches can be purged. */
function forgetLostNodes(world: LifecycleWorld, cluster: CounterCluster): void {
  const lost = [...cluster.hosts].filter(({ isWiped }) => isWiped);
  const isGone = () => lost.every(({ node }) => world.history.latest?.gone.includes(node));
  if (isGone()) return;
  for (const host of lost) host.crash();
  const forget = () => {
    const { epoch } = cluster;
    cluster.change(cluster.members[0] as NodeId, cluster.members, true);
    waitUntil(world, COMMIT_TIMEOUT_MS, () => cluster.epoch > epoch);
    finishChanges(world, cluster);
    settle(world, cluster);
  };
  forget();
  // A change that had timed out wins this epoch if a voter has accepted it. The operator then gets a 409, and tries again.
  if (!isGone()) forget();
  if (!isGone()) throw new Error('a lost node is never forgotten');
}

/** Retries every request that has never been answered. They take turns, so the timeout starts over when the oldest gets its answer. */
function answerAll(world: LifecycleWorld, clients: EntryClients): void {
  for (let oldest = clients.unanswered; oldest !== null; oldest = clients.unanswered) {
    const end = world.agenda.now + ANSWER_TIMEOUT_MS;
    while (clients.unanswered === oldest) {
      if (world.agenda.now >= end) throw new Error(oldest);
      clients.retryUnanswered();
      waitUntil(world, RETRY_INTERVAL_MS, () => clients.unanswered === null);
    }
  }
}

function unpurged(cluster: CounterCluster, time: number): string | null {
  for (const node of cluster.members) {
    const { counters, entries } = cluster.host(node).disk;
    if (entries.size > 0) return `${node} keeps ${entries.size} expired rows`;
    for (const [counter, { chosen }] of counters)
      if (chosen === null || !visibleValue(chosen.state, time).exists)
        return `${node} keeps the dead record of ${counter}`;
  }
  return null;
}

/** Taps or stands in for a node's trace recorder, because only that is told how a vote was derived. */
function proposalsTo(
  ledger: Ledger,
  proposerOf: (loaded: LoadedCounter) => Proposer,
  recorder: Recorder | undefined,
): Recorder {
  const record = recorder?.executed.bind(recorder);
  const same = <T>(wrapped: T) => wrapped;
  const recordStart = recorder?.restored.bind(recorder);
  let engine: Engine;
  let machine: RegisterMachine<CounterTypes>;
  const restored: Recorder['restored'] = (started) => {
    recordStart?.(started);
    engine = started;
    machine = registerMachine(COUNTER_MACHINE, engine.entries);
  };
  const recordMerge = recorder?.merging.bind(recorder);
  const merging: Recorder['merging'] = (run, isChosen) => {
    recordMerge?.(run, isChosen);
    countMerge(ledger, engine, run);
  };
  const recordLookup = recorder?.lookedUp.bind(recorder);
  let isChecking = false;
  // The ledger's own lookups would end up in the trace of the node's next proposal.
  const lookedUp: Recorder['lookedUp'] = (id, row) => {
    if (!isChecking) recordLookup?.(id, row);
  };
  const executed = (loaded: LoadedCounter, effect: CounterEffect) => {
    record?.(loaded, effect);
    if (effect.type !== 'proposed') return;
    isChecking = true;
    const { vote, derivation } = effect as Extract<Effect<CounterTypes>, { type: 'proposed' }>;
    ledger.proposed(loaded.name, vote, derivation, proposerOf(loaded), machine);
    isChecking = false;
  };
  if (recorder !== undefined) return Object.assign(recorder, { restored, merging, lookedUp, executed });
  return Object.setPrototypeOf({ store: same, transport: same, restored, merging, executed }, IGNORING);
}

const ignore = () => {};
const IGNORING = new Proxy({}, { get: () => ignore });

/** What a lagging node misses. */
const NEWS = new Set(['accept', 'advance', 'chosen', 'learn', 'catchUpPage', 'entriesPage']);

function interceptor(
  world: LifecycleWorld,
  cluster: CounterCluster,
  mischief: Mischief,
  lags: readonly Lag[],
): CounterCluster['network']['intercept'] {
  const { agenda, history } = world;
  const { late, replayed, slowType, lossyType } = mischief;
  const random = world.rng('mischief');
  const isLagging = (to: NodeId) => lags.some((lag) => lag.node === to && agenda.now < lag.at + lag.for);
  const missed: { readonly to: NodeId; readonly send: () => void }[] = [];
  /** The last slot of each run. */
  const ends = new Set<string>();
  return (to, message, send) => {
    if (message.type === 'run') ends.add(nameOf('', { ballot: message.ballot, slot: message.to }));
    if (
      message.type === 'acceptedSlots' &&
      !ends.has(nameOf('', { ballot: message.ballot, slot: message.to }))
    )
      history.count('run accepted in part');
    // Only the latest of these counts, and the transport never reorders them this much.
    if (cluster.isHealed || message.type === 'heartbeat' || message.type === 'status') return send();
    const type = typeOf(message);
    const sendWithin = (most: number) =>
      agenda.after(random.between(0, most), () => {
        if (cluster.isHealed) return;
        if (isSubmitAfterPurge(history, cluster, to, message)) history.count('submit after a purge');
        send();
      });
    if (random.chance(replayed)) sendWithin(3_000);
    // Old news is most dangerous between two pages of a catch-up.
    if (type === 'catchUpPage' && replayed > 0)
      for (const old of missed.slice(-30))
        if (old.to === to && random.chance(0.2)) agenda.after(random.between(0, 100), old.send);
    if (type === lossyType && random.chance(0.7)) return;
    if (NEWS.has(type) && isLagging(to)) {
      missed.push({ to, send });
      if (random.chance(0.3)) sendWithin(2_000);
    } else if (random.chance(late)) sendWithin(1_500);
    else if (type === slowType) sendWithin(400);
    else send();
  };
}

function isSubmitAfterPurge(ledger: Ledger, cluster: CounterCluster, to: NodeId, sent: PeerMessage): boolean {
  if (sent.type !== 'counter' || sent.message.type !== 'submit') return false;
  const { origin, number } = sent.message.command;
  const isApplied = ledger.truth(sent.counter).some(({ write }) => write === batchWrite(origin, number));
  return isApplied && !cluster.host(to).disk.counters.has(sent.counter);
}

/** With room for either one recent entry or all, the size of an entry doesn't affect what a seed does. */
function storesHoldIds({ settings: { maxRecentBytes = Infinity } }: LifecyclePlan): boolean {
  return maxRecentBytes === 1 || maxRecentBytes >= 10_000;
}
