/** The node as its clients see it. */

import { COMMIT_TIMEOUT_TICKS, MAX_PENDING_SCAN, READ_TIMEOUT_TICKS } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ClusterTime } from '../../consensus/cluster/clocks.ts';
import type { Address } from '../../consensus/cluster/configuration.ts';
import { foundersOf, membersOf } from '../../consensus/cluster/membership.ts';
import { stalenessOf } from '../../consensus/membership/report.ts';
import type { ConfigRequest, ConfigResult, Readiness } from '../../consensus/membership/results.ts';
import { RESTORING, storeFailed } from '../../consensus/membership/results.ts';
import { majority } from '../../consensus/paxos/environment.ts';
import type { NodeStore, Snapshot } from '../../consensus/store/store.ts';
import type { SnapshotReply } from '../../consensus/sync/snapshots.ts';
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../../counter/limits/policy.ts';
import { stateIn } from '../../counter/machine.ts';
import { type BatchedOperation, type Operation, rightFor } from '../../counter/operation.ts';
import type { Policies } from '../../counter/policy/policies.ts';
import { HISTORY_ID } from '../../counter/state/history-entry.ts';
import { hasTtl, valueIn, visibleState } from '../../counter/state/state.ts';
import { keepsHistory, latestValue, type Value, visibleValue } from '../../counter/value.ts';
import { allOrNothing } from '../../service/api/all-or-nothing.ts';
import { isWrite } from '../../service/api/creations.ts';
import { executeUnlessCreating, type SpareKeys, spareKeys } from '../../service/api/disk-full.ts';
import type {
  AppliedReply,
  BackupRequest,
  CounterRequest,
  CounterResult,
  Execute,
  Export,
  OpenReport,
  OpenSnapshot,
  Result,
  Unavailable,
} from '../../service/api/execute.ts';
import type { HistoryDone, NoHistory } from '../../service/api/history-reads.ts';
import { isShadowName } from '../../service/api/names.ts';
import { PeriodCheck } from '../../service/api/period-check.ts';
import { withPolicies } from '../../service/api/policies.ts';
import {
  failureOf,
  isolated,
  NO_TIME,
  needsEveryNode,
  type Reasons,
  resultOf,
  unavailable,
} from '../../service/api/reasons.ts';
import type { CounterCoreReply, CounterDone } from '../../service/api/replies.ts';
import type {
  ClockStatus,
  ConfigFailure,
  ConfigReport,
  Isolation,
  Listing,
  NodeService,
  NodeStats,
  OverloadScope,
  Watcher,
} from '../../service/api/service.ts';
import { Shadow } from '../../service/api/shadow.ts';
import { Shortfalls } from '../../service/api/shortfalls.ts';
import { Turnstile } from '../../service/api/turnstile.ts';
import { backupOf, statesUnder } from '../../service/backup/export.ts';
import type { CounterCore } from '../../service/counter-core.ts';
import type { Settings } from '../../service/settings.ts';
import { PolicyMetrics } from '../../service/statistics/policy-metrics.ts';
import type { BillingExchange } from './billing-exchange.ts';
import { ClusterNode, type ClusterNodeOptions, ISOLATION_GRACE_TICKS } from './cluster-node.ts';
import { HealthLog } from './health.ts';
import { compareDigests, comparePolicies } from './joining-policies.ts';
import { handOver, leaderLog, moveLeader } from './leadership.ts';
import { Watches } from './watches.ts';

/** How long a node caches the number of counters that have pending increments. */
const STATS_MAX_AGE_MS = 1_000;

const UNCONFIGURED =
  'this node is not configured yet: add it to a cluster with `quorate members add` or POST /config {"actors": ["10.0.0.1", …]}, or recreate a lost cluster from its backups with `quorate restore`';

const STOPPING = unavailable('this node is shutting down; try another');

/** The statistics of a node that has no core. */
const NO_STATS = {
  isLeader: false,
  isPinned: false,
  priority: 0,
  term: 0,
  commitLag: 0,
  purged: 0,
  purgedEntries: 0,
  catchUps: 0,
  fullResyncs: 0,
  recovered: 0,
  unfinishedAge: 0,
};

/** What the service uses of a `ClusterNode`. None of it involves sockets or timers, so tests can supply it. */
export interface ServedNode
  extends Pick<ClusterNode, 'id' | 'core' | 'membership' | 'addressOf' | 'tick' | 'announceStop'>,
    Pick<
      ClusterNode,
      'failure' | 'readiness' | 'report' | 'admissionWarnings' | 'isConnecting' | 'reportOverload'
    > {
  readonly repairReason?: ClusterNode['repairReason'];
  readonly links: Pick<ClusterNode['links'], 'requestPeer'>;
  readonly clock: ClusterTime & ClockStatus;
  readonly bootstrap: Pick<ClusterNode['bootstrap'], 'configure' | 'inactiveReason'>;
  readonly admission: {
    readonly rejection: ClusterNode['admission']['rejection'];
    readonly claims: { readonly claimant: Address | null };
  };
}

interface ServiceOptions {
  readonly settings: Pick<Settings, 'keyRetention' | 'maxKeys'>;
  readonly store: Pick<NodeStore, 'snapshot' | 'size' | 'entryCount' | 'allPending'>;
  readonly log: Log;
  readonly policyMetrics?: PolicyMetrics | undefined;
  readonly billing?: Billing | undefined;
}

type Billing = NodeService['billing'] & Pick<BillingExchange, 'obstacle' | 'wrap' | 'tick'>;

/** That of a node without links. */
const SOLE_BILLING: Billing = {
  refusal: () => null,
  isInformed: true,
  restored() {},
  obstacle: null,
  wrap: (execute) => execute,
  tick() {},
};

export function createService(
  options: ClusterNodeOptions & Pick<ServiceOptions, 'policyMetrics' | 'billing'>,
): Service {
  const repairCheck: ClusterNodeOptions['repairCheck'] = {
    fingerprint: () => service.policies?.digest ?? null,
    veto(address, theirs) {
      const digest = billingDigest(service.policies);
      return digest === null ? null : compareDigests(address, theirs, digest);
    },
  };
  const service: Service = new Service(new ClusterNode({ ...options, repairCheck }), options);
  return service;
}

/** The digest that a joining node's policies must have, or null if none of these policies bills. */
function billingDigest(policies: Policies | null): string | null {
  const isBilling = policies?.all.some(({ billingUnit, mode }) => billingUnit !== null && mode !== 'shadow');
  return policies !== null && isBilling ? policies.digest : null;
}

type ExportRequest = BackupRequest & { readonly type: 'export' };
type ReportRequest = BackupRequest & { readonly type: 'report' };

export class Service<Node extends ServedNode = ClusterNode> implements NodeService {
  readonly node: Node;
  readonly execute: Execute;
  readonly keyRetention: number;
  readonly shadow: Shadow;
  readonly shortfalls: Shortfalls;
  readonly billing: Billing;
  readonly turnstile = new Turnstile();
  readonly policyMetrics: PolicyMetrics;
  policies: Policies | null = null;
  isPolicyFileRejected = false;
  readonly #maxKeys: number;
  readonly #store: ServiceOptions['store'];
  readonly #reasons: Reasons;
  readonly #periods: PeriodCheck;
  readonly #watches = new Watches((counter, done) => {
    // A node without a majority receives no updates, so its watchers would wait forever.
    const isolation = this.isolation();
    if (isolation?.isLasting) done(isolated(isolation.reason));
    else this.execute({ type: 'local read', counter }, done);
  });
  /** Consecutive ticks in which this node was not part of a majority, or was too slow to serve. */
  #isolatedFor = 0;
  /** Null unless a request waits in `awaitClock`. */
  #clockWait: (PromiseWithResolvers<void> & { ticksLeft: number }) | null = null;
  /** Null unless new rows are rejected for lack of space. */
  #spareKeys: SpareKeys | null = null;

  #pending = 0;
  #pendingAt = -Infinity;
  /** Null during shutdown. */
  #health: HealthLog | null;
  readonly #logLeader: ReturnType<typeof leaderLog>;

  constructor(node: Node, options: ServiceOptions) {
    this.keyRetention = options.settings.keyRetention;
    this.#maxKeys = options.settings.maxKeys;
    this.#store = options.store;
    this.node = node;
    this.policyMetrics = options.policyMetrics ?? new PolicyMetrics();
    this.#periods = new PeriodCheck(node.clock, this, this.#executeIfSpace);
    this.shadow = new Shadow(this, this.#periods.execute);
    this.shortfalls = new Shortfalls(this, this.#periods.execute);
    const governed = this.shortfalls.wrap(withPolicies(this.#periods.execute, this, options.log));
    this.billing = options.billing ?? SOLE_BILLING;
    this.execute = this.billing.wrap(this.shadow.wrap(governed));
    this.#health = new HealthLog(options.log, () => this.readiness());
    this.#logLeader = leaderLog(options.log);
    this.#reasons = {
      addressOf: (id) => this.node.addressOf(id),
      doubts: () => this.node.admissionWarnings,
      rejection: () => this.node.admission.rejection?.reason ?? null,
    };
  }

  get self(): Address | null {
    return this.node.membership?.address ?? null;
  }

  /** The core, unless clients must not use it. To them, a node that awaits a restore is like an unconfigured one. */
  get #servingCore(): CounterCore | null {
    return this.#isRestoring ? null : this.node.core;
  }

  get #isRestoring(): boolean {
    return this.node.core?.members.isRestoring === true;
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.node.tick();
    this.#isolatedFor = this.#isServing ? 0 : this.#isolatedFor + 1;
    if (this.#clockWait !== null && (--this.#clockWait.ticksLeft <= 0 || !this.#expectsTime)) {
      this.#clockWait.resolve();
      this.#clockWait = null;
    }
    this.billing.tick();
    this.#periods.tick();
    this.#tickTurnstile();
    this.#watches.tick();
    this.#health?.tick();
    this.#logLeader(this.leader().node);
  }

  #tickTurnstile(): void {
    const { turnstile } = this;
    if (turnstile.isEmpty) return;
    const isolation = this.isolation();
    if (isolation !== null) turnstile.reject(0, isolated(isolation.reason));
    turnstile.tick(this.node.core?.commitTimeout ?? COMMIT_TIMEOUT_TICKS);
    // A request that started any later might not finish before the node exits.
    if (this.#health === null) turnstile.reject(COMMIT_TIMEOUT_TICKS, STOPPING);
  }

  get now(): number {
    return this.node.clock.now;
  }

  get keyTime(): number {
    return Math.max(this.now, (this.node.core?.horizon ?? 0) + 1);
  }

  readonly #executeIfSpace: Execute = (request, done) => {
    const { core } = this.node;
    const full = core?.fullNode ?? null;
    if (full === null) this.#spareKeys = null;
    if (core === null || full === null || !isWrite(request)) return this.#execute(request, done);
    this.#spareKeys ??= spareKeys();
    const disk = { address: this.node.addressOf(full), rows: core, now: this.now, spare: this.#spareKeys };
    executeUnlessCreating(this.#execute, request, disk, done as (result: Result) => void);
  };

  readonly #execute: Execute = (request, done) => {
    // The compiler can't see that each branch produces the result type of its own request.
    const respond = done as (result: Result) => void;
    if (request.type !== 'all or nothing') this.perform(request, respond);
    else if (this.#servingCore === null) respond(isolated(this.#unavailableReason));
    else allOrNothing(this.#execute, request, respond, this, this.turnstile);
  };

  /** Every request ends up here, and so does each step of an all-or-nothing request. Tests override it to inject faults. */
  protected perform(request: CounterRequest | BackupRequest, respond: (result: Result) => void): void {
    const { core } = this.node;
    if (this.#isRestoring && !isPartOfImport(request)) respond(isolated(RESTORING));
    else if (request.type === 'export') this.#export(request, respond);
    else if (core === null) respond(isolated(this.#unavailableReason));
    else if (request.type === 'report') this.#report(core, request, respond);
    else if (request.type === 'finalize') {
      const era = core.closeTime(request.time);
      core.finalize(false, (failure) =>
        respond(failure === null ? { type: 'finalized', era } : failureOf(failure, this.#reasons)),
      );
    } else if (request.type !== 'horizon') submit(core, request, this.#reasons, respond);
    else
      core.raiseHorizon(request.horizon, (reply) =>
        respond(reply.type === 'survey' ? { type: 'horizon' } : failureOf(reply, this.#reasons)),
      );
  }

  peek(counter: string, now?: number): ReturnType<NodeService['peek']> {
    const [core, { clock }] = [this.#servingCore, this.node];
    const state = clock.isSynchronized && !core?.prefetcher.mayBlock(counter) ? core?.peek(counter) : null;
    if (!state) return null;
    const { value, time } = latestValue(valueIn(state), now ?? clock.now);
    return { value, time, assignment: state.assignment };
  }

  mayHaveEntries(counter: string): boolean {
    return this.#servingCore?.mayHaveEntries(counter) ?? true;
  }

  policyOf(counter: string): Policy | null {
    return this.policies?.match(counter) ?? null;
  }

  shadowOf(counter: string): Policy | null {
    return this.policies?.matchShadow(counter) ?? null;
  }

  watch(counter: string, watcher: Watcher): () => void {
    return this.#watches.begin(counter, watcher);
  }

  list(after: string | null, limit: number, prefix = '', allowsStale = false): Listing | Unavailable {
    const core = this.#servingCore;
    if (core === null) return isolated(this.#unavailableReason);
    const staleness = allowsStale ? null : stalenessOf(core);
    if (staleness !== null) return core.hasMajority ? unavailable(staleness) : isolated(staleness);
    return scanned(() => {
      const registers = core.counters.page(after, limit, prefix);
      const { now, isSet } = this.node.clock;
      if (!isSet && !allowsStale && registers.some(({ register }) => hasTtl(stateIn(register.chosen))))
        return unavailable(NO_TIME);
      const values: [string, Value][] = [];
      const assignments = new Map<string, Assignment>();
      const withHolds: string[] = [];
      for (const { counter, register } of registers) {
        if (register.chosen === null || isShadowName(counter)) continue;
        const state = stateIn(register.chosen);
        const value = visibleValue(valueIn(visibleState(state, core.closed)), now);
        if (value.exists) values.push([counter, value]);
        if (value.holds !== null) withHolds.push(counter);
        if (state.assignment || keepsHistory(value))
          assignments.set(counter, state.assignment ?? NO_ASSIGNMENT);
      }
      const records = registers.map(({ counter }) => counter);
      return { type: 'page', values, assignments, withHolds, records, next: records[limit - 1] ?? null };
    });
  }

  /** A local export needs no running core, and includes votes and sums that are not known to be committed. */
  #export({ isLocal, selection }: ExportRequest, done: (result: Result<'export'>) => void): void {
    const { core } = this.node;
    const from = this.now;
    const open = () =>
      this.#open((snapshot) => {
        const { now, isSynchronized } = this.node.clock;
        return {
          type: 'export',
          taken: { from: Math.min(from, now), to: now },
          ...backupOf(snapshot, {
            cluster: foundersOf(this.node.membership),
            self: isLocal ? this.node.id : null,
            now,
            isSynchronized,
            selection,
          }),
        } as const;
      });
    if (isLocal) done(open());
    else if (core === null) done(isolated(this.#unavailableReason));
    else this.#awaitSnapshot(core, open, done, false);
  }

  #report(
    core: CounterCore,
    { prefix, all, time }: ReportRequest,
    done: (result: Result<'report'>) => void,
  ): void {
    const era = core.closeTime(time);
    const open = () =>
      this.#open(
        (snapshot) =>
          ({
            type: 'report',
            era,
            counters: { [Symbol.iterator]: () => statesUnder(snapshot, prefix) },
          }) as const,
      );
    if (all) this.#awaitSnapshot(core, open, done, true);
    else
      core.finalize(false, (failure) =>
        failure === null
          ? this.#awaitSnapshot(core, open, done, false)
          : done(failureOf(failure, this.#reasons)),
      );
  }

  #awaitSnapshot<T extends Export | OpenReport>(
    core: CounterCore,
    open: () => T | Unavailable,
    done: (result: T | Unavailable) => void,
    all: boolean,
  ): void {
    const { addressOf } = this.#reasons;
    let opened: T | Unavailable;
    const reopen = () => {
      opened = open();
      return opened.type === 'unavailable' ? { close() {} } : opened;
    };
    const finish = (reply: SnapshotReply) => {
      if (reply.type === 'snapshot')
        done(
          opened.type === 'unavailable'
            ? opened
            : { ...opened, unresponsive: reply.unresponsive.map(addressOf) },
        );
      else if (all && lacksMinority(core, reply))
        done(needsEveryNode('a report of ended periods', reply, this.#reasons));
      else done(failureOf(reply, this.#reasons));
    };
    core.awaitSnapshot(reopen, finish, all);
  }

  #open<T>(read: (snapshot: Snapshot) => T): (T & OpenSnapshot) | Unavailable {
    return scanned(() => {
      const snapshot = this.#store.snapshot();
      return { ...read(snapshot), unresponsive: [], close: () => snapshot.close() };
    });
  }

  configure(request: ConfigRequest): Promise<ConfigResult> {
    const digest = billingDigest(this.policies);
    const { bootstrap, links } = this.node;
    if (digest === null) return bootstrap.configure(request);
    const checkJoining = (address: Address) => comparePolicies(links, address, digest, request.authorization);
    return bootstrap.configure({ ...request, checkJoining });
  }

  configuration(): ConfigReport {
    return this.node.report;
  }

  async completeRestore(): Promise<Unavailable | null> {
    const { core, failure } = this.node;
    if (failure !== null) return unavailable(storeFailed(failure));
    if (core === null) return isolated(this.#unavailableReason);
    await new Promise<void>((resolve) => core.members.completeRestore(resolve));
    return null;
  }

  leader(): ReturnType<NodeService['leader']> {
    const leader = this.node.core?.leader;
    return { node: leader ? this.node.addressOf(leader.node) : null, pinned: leader?.isPinned ?? false };
  }

  isUnfit(id: string): boolean {
    return this.node.core?.isUnfit(id) ?? false;
  }

  async moveLeader(node: Address | null): Promise<ConfigFailure | null> {
    const { core } = this.node;
    const { ready, reason } = this.memberReadiness();
    return core !== null && ready ? moveLeader(core, node) : { type: 'unavailable', reason };
  }

  readiness(): Readiness {
    const [readiness, { obstacle }] = [this.memberReadiness(), this.billing];
    if (obstacle === null) return readiness;
    return {
      ...readiness,
      ready: false,
      reason: readiness.ready ? obstacle : `${readiness.reason}; ${obstacle}`,
    };
  }

  memberReadiness(): Readiness {
    const { failure, readiness } = this.node;
    if (failure !== null) return { ready: false, reason: storeFailed(failure) };
    if (readiness === null) {
      const repair = this.node.repairReason ? { awaitsRepair: true as const } : {};
      const absent = { ready: false, reason: this.#unavailableReason, ...repair };
      const { rejection } = this.node.admission;
      if (rejection !== null) return { ...absent, code: 'node-rejected', rejectedBy: rejection.by };
      return this.node.bootstrap.inactiveReason === null ? { ...absent, code: 'not-configured' } : absent;
    }
    const claimedBy = this.node.admission.claims.claimant;
    if (claimedBy === null) return readiness;
    const warning = `${claimedBy} belongs to another cluster that lists this node as a member`;
    return { ...readiness, reason: `${readiness.reason}; warning: ${warning}`, claimedBy };
  }

  clockStatus(): ClockStatus {
    const { isSynchronized, wallOffset } = this.node.clock;
    return { isSynchronized, wallOffset };
  }

  async awaitClock(): Promise<void> {
    if (!this.#expectsTime) return;
    this.#clockWait ??= { ...Promise.withResolvers<void>(), ticksLeft: READ_TIMEOUT_TICKS };
    await this.#clockWait.promise;
  }

  get #expectsTime(): boolean {
    const { clock } = this.node;
    return !clock.isSynchronized && !clock.hasFailed && this.#isServing;
  }

  get #isServing(): boolean {
    const { core } = this.node;
    return core !== null && (core.hasMajority || core.awaitsNewVoters) && core.impairment === null;
  }

  isolation(): Isolation | null {
    if (this.#isRestoring) return { reason: RESTORING, isLasting: true };
    // An impaired node keeps trying until it disconnects its clients.
    if (this.#isServing || (this.node.core?.hasMajority && this.#isolatedFor < ISOLATION_GRACE_TICKS))
      return null;
    return { reason: this.readiness().reason, isLasting: this.#isolatedFor >= ISOLATION_GRACE_TICKS };
  }

  reportOverload(): OverloadScope {
    return this.node.reportOverload();
  }

  get hasLostMajority(): boolean {
    const [core, { failure }] = [this.#servingCore, this.node];
    if (core === null || failure !== null || core.hasMajority || this.node.isConnecting) return false;
    const { membership, isCaughtUp } = core.members;
    // A node that has never met a peer may have lost its data.
    if (Object.keys(membership.peers).length === 0) return false;
    const { voters, before } = membersOf(membership);
    const isIn = (nodes: typeof voters) => nodes.some(({ name }) => name === membership.self);
    // A joining node has never served, so the others may well have a majority.
    return isIn(voters) && (isCaughtUp || isIn(before));
  }

  /** Until a majority has finished the state transfer, some writes may be only at a majority of the previous voters. */
  get copies(): number {
    const members = this.node.core?.members;
    if (members === undefined) return 0;
    const { voters, before } = membersOf(members.membership);
    const transferred = voters.filter(({ name }) => members.carriedOver(name) === 1);
    return Math.min(majority(voters.length), Math.max(majority(before.length), transferred.length));
  }

  get farthest(): number {
    return this.node.core?.farthest ?? 0;
  }

  get minTimeout(): number {
    return this.node.core?.minTimeout ?? 0;
  }

  get keyUsage(): number {
    return this.#store.entryCount() / this.#maxKeys;
  }

  get isLeader(): boolean {
    return this.node.core?.isLeader ?? false;
  }

  stats(): NodeStats {
    const now = performance.now();
    if (now - this.#pendingAt >= STATS_MAX_AGE_MS) {
      this.#pendingAt = now;
      this.#pending = this.#store.allPending(null, MAX_PENDING_SCAN).length;
    }
    const {
      isLeader,
      isPinned,
      priority,
      term,
      commitLag,
      purged,
      purgedEntries,
      catchUps,
      fullResyncs,
      recovered,
      unfinishedAge,
    } = this.node.core?.stats ?? NO_STATS;
    return {
      records: this.#store.size(),
      purged,
      keys: { stored: this.#store.entryCount(), max: this.#maxKeys, purged: purgedEntries },
      isLeader,
      isPinned,
      priority,
      term,
      commitLag: commitLag / 1_000,
      catchUps: { incremental: catchUps - fullResyncs, full: fullResyncs },
      pending: this.#pending,
      recovery: { recovered, unfinishedAge: unfinishedAge / 1_000 },
    };
  }

  /** Why `#servingCore` is null. */
  get #unavailableReason(): string {
    if (this.#isRestoring) return RESTORING;
    const { repairReason, admission, bootstrap } = this.node;
    return repairReason ?? admission.rejection?.reason ?? bootstrap.inactiveReason ?? UNCONFIGURED;
  }

  /** Fails the readiness check, so that load balancers stop sending requests, and hands over the leadership. */
  async announceStop(): Promise<void> {
    this.#health = null;
    this.#watches.end();
    this.node.announceStop();
    const { core, failure } = this.node;
    if (core !== null && failure === null) await handOver(core);
  }
}

/** Only an import raises the horizon, or sends operations that need the admin permission. */
function isPartOfImport(request: CounterRequest | BackupRequest): boolean {
  if (request.type === 'horizon') return true;
  return request.type === 'operations' && request.operations.every((one) => rightFor(one) === 'admin');
}

/** Passes a request to the core, and translates the reply into a result for the client. */
export function submit(
  core: CounterCore,
  request: CounterRequest,
  reasons: Reasons,
  done: (result: CounterResult) => void,
): void {
  const { prefetcher } = core;
  if (prefetcher.isActive)
    prefetcher.request(request.counter, entryIdsOf(request), (isReady) =>
      isReady ? dispatch(core, request, reasons, done) : done(resultOf({ type: 'overloaded' }, reasons)),
    );
  else dispatch(core, request, reasons, done);
}

function entryIdsOf(request: CounterRequest): string[] {
  if (request.type === 'operations') return request.operations.flatMap(({ key }) => key?.id ?? []);
  return 'withHistory' in request && request.withHistory ? [HISTORY_ID] : [];
}

function dispatch(
  core: CounterCore,
  request: CounterRequest,
  reasons: Reasons,
  done: (result: CounterResult) => void,
): void {
  const { counter } = request;
  const respond: HistoryDone = (reply) => done(resultOf(reply, reasons));
  switch (request.type) {
    case 'sum':
      core.increment(counter, request.amount, respond);
      break;
    case 'operations': {
      const { operations } = request;
      if (operations.length === 1) core.apply(counter, operations[0] as BatchedOperation, respond);
      else
        core.transact(counter, operations as readonly Operation[], (replies) => {
          // The operations succeed or fail together.
          const failure = replies.find(({ type }) => type !== 'applied');
          if (failure === undefined) done({ type: 'applied', replies: replies as readonly AppliedReply[] });
          else respond(failure);
        });
      break;
    }
    case 'local read':
      read(core, request, respond);
      break;
    case 'linearizable read':
      read(core, request, (reply) =>
        request.all && lacksMinority(core, reply)
          ? done(needsEveryNode('this read', reply, reasons))
          : respond(reply),
      );
      break;
    case 'entries':
      core.listEntries(request, (reply) =>
        done(reply.type === 'entries' ? reply : failureOf(reply, reasons)),
      );
      break;
    default:
      request satisfies never;
  }
}

type ReadRequest = CounterRequest & { readonly type: 'local read' | 'linearizable read' };

function read(core: CounterCore, request: ReadRequest, done: HistoryDone): void {
  if (request.withHistory)
    core.readWithHistory(request.counter, (found) => readState(core, request, found), done);
  else readState(core, request, done);
}

function readState(core: CounterCore, request: ReadRequest, done: CounterDone): void {
  const { counter } = request;
  if (request.type === 'local read') core.value(counter, done);
  else if (request.isEager && !request.all) core.readEagerly(counter, done);
  else core.read(counter, request.all, done);
}

/** Whether a request that needs every node has failed although this node isn't isolated. */
function lacksMinority(
  core: CounterCore,
  reply: CounterCoreReply | NoHistory,
): reply is CounterCoreReply & { readonly type: 'no majority' } {
  return reply.type === 'no majority' && reply.unresponsive.length > 0 && core.hasMajority;
}

/** Runs a scan of the local store, and reports a read error as `unavailable`. */
function scanned<T extends Listing | OpenSnapshot | Unavailable>(scan: () => T): T | Unavailable {
  try {
    return scan();
  } catch (error) {
    return unavailable(`this node's store cannot be read: ${explain(error)}`);
  }
}
