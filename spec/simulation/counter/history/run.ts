/**
 * Runs in which periods close, and customers are erased and imported, while every kind of reader asks for their usage history at nodes
 * that crash, catch up and take over (docs/internals/state-machine.md, "The history entry").
 */

import { MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import type { NodeId, Vote } from '../../../../src/consensus/paxos/ballot.ts';
import type { Snapshot } from '../../../../src/consensus/store/store.ts';
import { UNBOUNDED } from '../../../../src/counter/limits/bounds.ts';
import type { Policy } from '../../../../src/counter/limits/policy.ts';
import { usageOf } from '../../../../src/counter/limits/usage.ts';
import { COUNTER_MACHINE, stateIn } from '../../../../src/counter/machine.ts';
import { ERASE } from '../../../../src/counter/ops/erase.ts';
import { HISTORY_ID, HISTORY_MARGIN_MS } from '../../../../src/counter/state/history-entry.ts';
import { isReference } from '../../../../src/counter/state/sealed.ts';
import { type CounterState, type CounterTypes, deadAt } from '../../../../src/counter/state/state.ts';
import { visibleValue } from '../../../../src/counter/value.ts';
import type { CounterDone } from '../../../../src/service/api/replies.ts';
import { backupOf, statesUnder } from '../../../../src/service/backup/export.ts';
import { type BackupRecord, restoredValue } from '../../../../src/service/backup/records.ts';
import type { CounterCore } from '../../../../src/service/counter-core.ts';
import { snapshotOf } from '../../../consensus/store/memory-store.ts';
import { EventQueue } from '../../agenda.ts';
import { converge, settle, waitUntil } from '../../convergence.ts';
import { History } from '../../history.ts';
import { Journal } from '../../journal.ts';
import { countByName } from '../../run.ts';
import type { Observer, Report, Simulation } from '../../simulation.ts';
import { readSnapshot } from '../../snapshot.ts';
import { perform } from '../../steps.ts';
import { must, Violation } from '../../violation.ts';
import { calmer, rng } from '../../world.ts';
import { CounterCluster, type CounterHost, type CounterWorld } from '../cluster.ts';
import { HISTORY, HOURLY, policyOf } from '../policies/policy.ts';
import { Clock } from '../policies/run.ts';
import { Ledger } from './ledger.ts';
import { drawHistoryPlan, FAULT_PHASE_MS, type HistoryPlan, HOUR, type Request } from './plan.ts';

export const HISTORY_ENTRIES: Simulation<HistoryPlan> = { draw: drawHistoryPlan, run, simplify: calmer };

/** The virtual milliseconds that a healed cluster may take to respond. */
const TIMEOUT_MS = 8_000;
const ADD = { ...UNBOUNDED, type: 'add', saturates: false, only: [] } as const;

class CountingHistory extends History<CounterTypes> {
  protected override sawVote({ state }: Vote<CounterState>): void {
    if (state.batches.at(-1)?.isSkipped) this.count('skipped');
  }
}

/** Sends the requests, and checks each response against its customer's ledger. */
class Clients {
  readonly #ledgers: ReadonlyMap<string, Ledger>;
  readonly #policy: Policy;
  readonly #expires: boolean;
  readonly #world: CounterWorld;
  readonly #cluster: CounterCluster;
  readonly #clock: Clock;

  constructor(
    { counters, expires }: HistoryPlan,
    world: CounterWorld,
    cluster: CounterCluster,
    clock: Clock,
  ) {
    this.#ledgers = new Map(counters.map((name) => [name, new Ledger(name)]));
    const terms = { cycle: HOURLY, sizes: [64], overages: [0], lowersBy: null, credits: null };
    this.#policy = policyOf({ name: 'api', mode: 'enforce', hasDefault: true, expires, ...terms });
    this.#expires = expires;
    this.#world = world;
    this.#cluster = cluster;
    this.#clock = clock;
  }

  /** No node's clock has passed this. */
  get #latest(): number {
    return this.#clock.latest + MAX_CLOCK_SKEW_MS;
  }

  /** `served` is called if a read or a report succeeds. */
  send(request: Request, served: () => void = () => {}): void {
    const host = this.#cluster.host(request.node);
    const { type, counter } = request;
    const count = (outcome: string) => {
      this.#world.history.count(`${type} ${outcome}`);
      this.#world.journal?.note(`${host.node}: ${type} of ${counter}: ${outcome}`);
      if (outcome === 'read' || outcome === 'snapshot') served();
    };
    // `quorate export --data` needs no running node.
    if (type === 'local export') return void count(this.#export(snapshotOf(host.disk), host, host.node));
    host.run(host.proc, ({ core }) => {
      if (type === 'read' || type === 'local read') this.#read(core, request, count);
      else if (type !== 'report' && type !== 'export') this.#write(core, request, count);
      else
        readSnapshot(core, host.disk, (result) => {
          if (result.type === 'snapshot' && type === 'export') this.#export(result.snapshot, host, null);
          else if (result.type === 'snapshot')
            for (const [name, state] of statesUnder(result.snapshot, ''))
              this.#check(type, name, state, host.time);
          count(result.type);
        });
    });
  }

  #write(core: CounterCore, request: Request, count: (outcome: string) => void): void {
    const { counter } = request;
    const ledger = this.#ledgers.get(counter) as Ledger;
    const done: CounterDone = (reply) => count(reply.type === 'applied' ? reply.result.type : reply.type);
    if (request.type === 'sum') core.increment(counter, ledger.nextBit(), done);
    else if (request.type === 'erase') core.apply(counter, ERASE, done);
    else if (request.type === 'import') {
      const value = ledger.newImport(this.#clock.now, request.history, this.#expires);
      core.apply(counter, { type: 'restore', value, overwrite: true }, done);
    } else {
      const add = ledger.newAdd(this.#clock.now);
      core.apply(counter, { ...ADD, amount: add.bit, policy: this.#policy }, (reply) => {
        if (reply.type === 'applied') add.latest = reply.time;
        done(reply);
      });
    }
  }

  #read(core: CounterCore, { type, counter }: Request, count: (outcome: string) => void): void {
    let attempts = 0;
    const read = (done: CounterDone) => {
      if (++attempts === 2) count('repeated');
      if (type === 'read') core.readEagerly(counter, done);
      else core.value(counter, done);
    };
    core.readWithHistory(counter, read, (reply) => {
      if (reply.type === 'read') this.#check(type, counter, stateIn(reply.vote), reply.time);
      count(reply.type);
    });
  }

  #check(type: string, counter: string, state: CounterState, time: number): void {
    const { total } = visibleValue(state, time);
    this.#ledgers.get(counter)?.check(`a ${type}`, total, usageOf(state, time), this.#latest);
  }

  #export(snapshot: Snapshot, { time: now }: CounterHost, self: NodeId | null): string {
    const { records } = backupOf(snapshot, { self, now, isSynchronized: true });
    const found: BackupRecord[] = [];
    let next = records.next();
    for (; !next.done; next = records.next())
      if (next.value !== null && !('removed' in next.value)) found.push(next.value);
    for (const record of found) {
      if ('id' in record) throw new Violation('backup', `the entry ${record.id} has a record of its own`);
      const value = restoredValue(record);
      this.#ledgers
        .get(record.name)
        ?.check('an export', value.total, usageOf(value, now), this.#latest, next.value > 0);
    }
    return next.value > 0 ? 'incomplete' : 'complete';
  }
}

function run(plan: HistoryPlan, { log, tracing }: Observer = {}): Report {
  const { seed, nodes, faultRates, steps, pageSize } = plan;
  const agenda = new EventQueue();
  const clock = new Clock(agenda);
  const isDead = ({ exists, ttl }: CounterState) => !exists || (ttl?.ends ?? Infinity) <= clock.latest;
  const history = new CountingHistory(COUNTER_MACHINE, nodes.length, isDead);
  const world: CounterWorld = {
    ...{ nodes, faultRates, agenda, history, tracing },
    spares: [],
    knowsOnlyAddresses: false,
    clusterTime: () => clock.now,
    journal: log === undefined ? null : new Journal(agenda, log),
    rng: (purpose) => rng(seed, purpose),
  };
  const cluster = new CounterCluster(world, { minority: 'accept', late: new Set(), pageSize });
  const clients = new Clients(plan, world, cluster, clock);
  for (const step of steps)
    agenda.after(step.at, () => {
      if (cluster.isHealed) return;
      if (step.kind === 'request') clients.send(step);
      else if (step.kind === 'leap') clock.leap(step.by);
      else perform(step, cluster, world);
    });
  must('no exceptions', () => agenda.runUntil(FAULT_PHASE_MS));
  cluster.heal();
  must('converges', () => converge(world, cluster));
  must('settles', () => settle(world, cluster, TIMEOUT_MS));
  const convergedIn = Math.round(agenda.now - FAULT_PHASE_MS);
  must('no exceptions', () => letHistoryExpire(plan, world, cluster, clients, clock));
  const counts = {
    ...Object.fromEntries(history.eventCounts),
    ...countByName(steps.map(({ kind }) => kind)),
  };
  return { seed, nodes: nodes.length, events: agenda.events, counts, convergedIn, virtualMs: agenda.now };
}

/** Leaves the customers idle until their history expires. Reads must work before and after that, and so must the next write. */
function letHistoryExpire(
  { nodes, counters }: HistoryPlan,
  world: CounterWorld,
  cluster: CounterCluster,
  clients: Clients,
  clock: Clock,
): void {
  const eventually = (invariant: string, isTrue: () => boolean) => {
    if (!waitUntil(world, TIMEOUT_MS, isTrue)) throw new Violation(invariant, 'not after the faults stopped');
  };
  const readEverywhere = () => {
    const missing = new Set<Request>();
    for (const node of nodes)
      for (const counter of counters)
        for (const type of ['read', 'local read', 'report'] as const) {
          const request = { kind: 'request', type, node, counter } as const;
          missing.add(request);
          clients.send(request, () => missing.delete(request));
        }
    eventually('reads', () => missing.size === 0);
  };
  readEverywhere();
  clock.leap((HISTORY + 3) * HOUR + HISTORY_MARGIN_MS);
  const rowsOf = ({ disk }: CounterHost) => [...disk.entries.values()].filter(({ id }) => id === HISTORY_ID);
  const hasExpiredRows = () =>
    [...cluster.hosts].flatMap(rowsOf).some(({ expiresAt }) => expiresAt <= clock.now);
  if (hasExpiredRows()) world.history.count('rows purged');
  eventually('purged', () => !hasExpiredRows());
  for (const host of cluster.hosts)
    for (const counter of counters) {
      const state = stateIn(host.disk.counters.get(counter)?.chosen);
      if (!isReference(state.sealed) || deadAt(state) !== null) continue;
      if (!rowsOf(host).some((row) => row.counter === counter))
        throw new Violation('kept', `${host.node} has purged the history of ${counter}, which never expires`);
      world.history.count('rows kept');
    }
  readEverywhere();
  const counted = () => world.history.eventCounts.get('add counted') ?? 0;
  const expected = counted() + counters.length;
  for (const counter of counters)
    clients.send({ kind: 'request', type: 'add', node: nodes[0] as NodeId, counter });
  eventually('writes', () => counted() >= expected);
  readEverywhere();
}
