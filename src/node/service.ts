/** One node as its clients see it. */

import {
  isolated,
  NO_TIME,
  outcomeOf,
  pageOutcomeOf,
  type Reasons,
  storeFailed,
  unavailable,
} from '../api/reasons.ts';
import type {
  ClockStatus,
  ConfigReport,
  ConfigRequest,
  ConfigResult,
  CounterService,
  Isolation,
  Key,
  ListOutcome,
  NodeStats,
  Operation,
  Outcome,
  PageOutcome,
  PageRequest,
  Readiness,
  Watcher,
} from '../api/service.ts';
import type { Address } from '../cluster/configuration.ts';
import { existsAt, hasTtl, totalAt } from '../counter/state.ts';
import type { CoreReply } from '../engine/requests.ts';
import { ISOLATION_GRACE_TICKS, MAX_PENDING_SCAN, STATS_MAX_AGE_MS } from '../limits.ts';
import { reportOf, stalenessOf } from '../membership/report.ts';
import { explain } from '../observe/explain.ts';
import type { NodeStore } from '../store/store.ts';
import { storedPage, valuesAlone } from '../store/stored-page.ts';
import type { PageReply } from '../sync/page-reader.ts';
import type { Links } from '../transport/links.ts';
import { ClusterNode, type ClusterNodeOptions } from './cluster-node.ts';
import type { Core } from './core.ts';
import { HealthLog } from './health.ts';
import { Watches } from './watches.ts';

type Done = (outcome: Outcome) => void;

const UNCONFIGURED = 'this node is not configured yet: POST /config {"actors": ["10.0.0.1", …]} first';

export class Service implements CounterService {
  readonly #node: ClusterNode;
  readonly #store: NodeStore;
  readonly #reasons: Reasons;
  readonly #watches = new Watches((counter, done) => {
    // A node without a majority learns of no changes, so its watchers would wait forever.
    const isolation = this.isolation();
    if (isolation?.isLasting) done(isolated(isolation.reason));
    else this.value(counter, done);
  });
  /** Consecutive ticks in which this node was not part of a majority. */
  #isolatedFor = 0;

  #stats: NodeStats = { counters: 0, led: 0, pending: 0 };
  #statsAt = -Infinity;
  /** Null while this node stops. */
  #health: HealthLog | null;

  constructor(options: ClusterNodeOptions) {
    this.#store = options.store;
    this.#node = new ClusterNode(options);
    this.#health = new HealthLog(options.log, () => this.readiness());
    this.#reasons = {
      addressOf: (node) => this.#node.addressOf(node),
      doubts: () => this.#node.doubts,
      refusal: () => this.#node.admission.refusal?.reason ?? null,
    };
  }

  get links(): Links {
    return this.#node.links;
  }

  get self(): Address | null {
    return this.#node.membership?.address ?? null;
  }

  /** Takes part again if the store has a config. Rejects if another process serves as this node. */
  resume(): Promise<void> {
    return this.#node.resume();
  }

  /** To be called when the server listens. */
  listens(): Promise<void> {
    return this.#node.bootstrap.locate();
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#node.core?.tick();
    this.#isolatedFor = this.#node.core?.hasMajority ? 0 : this.#isolatedFor + 1;
    this.#watches.tick();
    this.links.tick();
    this.#node.clock.tick();
    this.#node.admission.claims.tick();
    this.#health?.tick();
  }

  get now(): number {
    return this.#node.clock.now;
  }

  increment(counter: string, amount: bigint, done: Done): void {
    this.#ask(done, (core, told) => core.increment(counter, amount, told));
  }

  step(counter: string, step: Operation, key: Key | null, done: Done): void {
    this.#ask(done, (core, told) => core.step(counter, step, key, told));
  }

  transact(counter: string, steps: readonly Operation[], done: (outcomes: readonly Outcome[]) => void): void {
    const { core } = this.#node;
    if (core === null) done(steps.map(() => isolated(this.#absence)));
    else
      core.transact(counter, steps, (replies) => done(replies.map((one) => outcomeOf(one, this.#reasons))));
  }

  value(counter: string, done: Done): void {
    this.#ask(done, (core, told) => core.value(counter, told));
  }

  consistentValue(counter: string, { all }: { readonly all: boolean }, done: Done): void {
    this.#ask(done, (core, told) => core.read(counter, all, told));
  }

  watch(counter: string, watcher: Watcher): () => void {
    return this.#watches.begin(counter, watcher);
  }

  list(after: string | null, limit: number, prefix = '', allowsStale = false): ListOutcome {
    const { core } = this.#node;
    if (core === null) return isolated(this.#absence);
    const staleness = allowsStale ? null : stalenessOf(core);
    if (staleness !== null) return core.hasMajority ? unavailable(staleness) : isolated(staleness);
    try {
      const registers = core.registers(after, limit, prefix);
      const { now, isSet } = this.#node.clock;
      if (!isSet && !allowsStale && registers.some(({ register }) => hasTtl(register.chosen?.state)))
        return unavailable(NO_TIME);
      const values = registers.flatMap(({ counter, register: { chosen } }) => {
        const exists = chosen !== null && existsAt(chosen.state, now);
        return exists ? [[counter, totalAt(chosen.state, now)] as const] : [];
      });
      const next = registers.length < limit ? null : (registers.at(-1)?.counter ?? null);
      return { type: 'list', values, records: registers.map(({ counter }) => counter), next };
    } catch (error) {
      return unavailable(storeFailed(error instanceof Error ? error : new Error(String(error))));
    }
  }

  page({ after, limit, isLocal }: PageRequest, done: (outcome: PageOutcome) => void): void {
    const { core } = this.#node;
    if (isLocal) done(this.#localPage(after, limit));
    else if (core === null) done(isolated(this.#absence));
    else {
      const told = (reply: PageReply) => done(pageOutcomeOf(reply, this.#store.size(), this.#reasons));
      core.readPage(after, limit, told);
    }
  }

  #localPage(after: string | null, limit: number): PageOutcome {
    try {
      const { until, counters } = storedPage(this.#store, after, limit);
      const values = valuesAlone(counters, this.#node.id, this.#node.clock);
      return { type: 'page', values, next: until, size: this.#store.size(), unheard: [] };
    } catch (error) {
      return unavailable(`the store of this node cannot be read: ${explain(error)}`);
    }
  }

  #ask(done: Done, ask: (core: Core, told: (reply: CoreReply) => void) => void): void {
    const { core } = this.#node;
    if (core === null) done(isolated(this.#absence));
    else ask(core, (reply) => done(outcomeOf(reply, this.#reasons)));
  }

  configure(request: ConfigRequest): Promise<ConfigResult> {
    return this.#node.bootstrap.configure(request);
  }

  configuration(): ConfigReport {
    const { membership, core, reachability } = this.#node;
    return reportOf(membership, core, reachability);
  }

  readiness(): Readiness {
    const { failure, readiness } = this.#node;
    if (failure !== null) return { ready: false, reason: storeFailed(failure) };
    if (readiness === null) {
      const absent = { ready: false, reason: this.#absence };
      const { refusal } = this.#node.admission;
      if (refusal !== null) return { ...absent, code: 'node-rejected', rejectedBy: refusal.by };
      return this.#node.bootstrap.dormancy === null ? { ...absent, code: 'not-configured' } : absent;
    }
    const claimedBy = this.#node.admission.claims.claimant;
    if (claimedBy === null) return readiness;
    const warning = `${claimedBy} belongs to another cluster that lists this node as a member`;
    return { ...readiness, reason: `${readiness.reason}; warning: ${warning}`, claimedBy };
  }

  clockStatus(): ClockStatus {
    const { isSynchronized, wallOffset } = this.#node.clock;
    return { isSynchronized, wallOffset };
  }

  isolation(): Isolation | null {
    if (this.#node.core?.hasMajority) return null;
    return { reason: this.readiness().reason, isLasting: this.#isolatedFor >= ISOLATION_GRACE_TICKS };
  }

  stats(): NodeStats {
    const now = performance.now();
    if (now - this.#statsAt < STATS_MAX_AGE_MS) return this.#stats;
    this.#statsAt = now;
    this.#stats = {
      counters: this.#store.size(),
      led: this.#node.core?.cache.led ?? 0,
      pending: this.#store.allPending(null, MAX_PENDING_SCAN).length,
    };
    return this.#stats;
  }

  /** Why this node has no core. */
  get #absence(): string {
    return this.#node.admission.refusal?.reason ?? this.#node.bootstrap.dormancy ?? UNCONFIGURED;
  }

  /** Makes the readiness check fail, so that load balancers send no more clients. */
  announceStop(): void {
    this.#health = null;
    this.#watches.end();
    this.#node.announceStop();
  }

  /** Closes the links, so that no new work arrives, and makes everything durable. */
  stop(): Promise<void> {
    return this.#node.stop();
  }
}
