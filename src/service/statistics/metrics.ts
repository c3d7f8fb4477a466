/** Request counts and latencies since the node started. */

import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { Histogram } from '../../base/observe/prometheus.ts';
import type { WriteOutcome } from '../api/outcome.ts';
import { Activity } from './activity.ts';
import { ClusterHistory } from './cluster-history.ts';
import { type FailureCause, RecentFailures } from './failures.ts';
import { ActivityHistory } from './history.ts';
import { PolicyMetrics } from './policy-metrics.ts';
import { Rejections } from './rejections.ts';

/** Only a sum can be `recorded`. */
const noOutcomes = (): Outcomes => ({ counted: 0, refused: 0, 'not-counted': 0, unknown: 0 });
export type Outcomes = Record<Exclude<WriteOutcome, 'recorded'>, number>;

/** The requests of one protocol. Malformed requests are not counted, nor are those that exceed a token's limits. */
export class ProtocolMetrics {
  /** Increments and all other writes, by outcome. An all-or-nothing request is one write. */
  readonly changes = { counted: 0, recorded: 0, refused: 0, 'not-counted': 0, unknown: 0 };
  /** The writes among `changes` that act on one hold, and those that are all-or-nothing requests. */
  readonly holds = {
    place: noOutcomes(),
    commit: noOutcomes(),
    void: noOutcomes(),
    extend: noOutcomes(),
    resize: noOutcomes(),
  };
  readonly allOrNothing = noOutcomes();
  /** The requests for grants, by the outcome of each attempt. */
  readonly credits = { grant: noOutcomes(), revoke: noOutcomes() };
  readonly reads = { local: { answered: 0, failed: 0 }, linearizable: { answered: 0, failed: 0 } };
  readonly changeTimes = new Histogram();
  /** The latency of linearizable reads. */
  readonly readTimes = new Histogram();
  /** Writes and linearizable reads in flight. */
  waiting = 0;
  /** The writes and linearizable reads that were rejected because too many were waiting. They count as failures too. */
  shed = 0;
  /** The writes that a majority decided, and the sum of their latencies. */
  decided = 0;
  decidedSeconds = 0;
  readonly recentFailures = new RecentFailures();
  /** The same writes as in `changes`, by counter. The protocols share it. */
  readonly activity: Activity;
  readonly policies: PolicyMetrics;
  readonly rejections: Rejections;

  constructor(activity = new Activity(), policies = new PolicyMetrics(), rejections = new Rejections()) {
    this.rejections = rejections;
    this.policies = policies;
    this.activity = activity;
  }

  /** Counts a request that the node has failed at once, instead of executing it. */
  countFailure(isRead: boolean, cause: FailureCause = 'unavailable'): void {
    if (isRead) this.reads.linearizable.failed += 1;
    else {
      this.changes['not-counted'] += 1;
      this.recentFailures.add(cause, 1);
    }
  }

  countShed(isRead: boolean): void {
    this.shed += 1;
    this.countFailure(isRead, 'overloaded');
  }
}

export class ScriptMetrics {
  /** Each call counts once, however often it ran. */
  readonly outcomes = {
    ok: 0,
    error: 0,
    'time-limit': 0,
    'memory-limit': 0,
    'queue-timeout': 0,
    unavailable: 0,
    unknown: 0,
  };
  /** By thread. */
  readonly rounds = { fast: 0, slow: 0 };
  /** The rounds that had to run again, because their counter had changed. */
  conflicts = 0;
  /** The scripts in the cache, and the length of their sources. */
  cached = 0;
  cachedBytes = 0;
  evicted = 0;
  /** The calls of EVALSHA for a script that this node didn't have. */
  readonly misses = { fetched: 0, 'not-found': 0 };
}

/** How this node's continuous backups fare. The counts are since it started. */
export interface BackupStats {
  /** The latest backup has every write that was acknowledged before this Unix time in milliseconds. Null if none is known to be usable. */
  readonly time: number | null;
  /** The seconds since that snapshot or, without one, since the node started. */
  readonly age: number;
  /** Why the latest attempt has failed, or null if it hasn't. */
  readonly error: string | null;
  /** Which stored backups have turned out to be missing or damaged, or null if none have in the last hour. */
  readonly lost: string | null;
  readonly failures: number;
  /** The compressed size of the files that were stored. */
  readonly bytes: number;
}

export class Metrics {
  readonly activity = new Activity();
  readonly history = new ActivityHistory();
  readonly clusterHistory: ClusterHistory;
  readonly policies = new PolicyMetrics();
  readonly rejections = new Rejections();
  readonly http = new ProtocolMetrics(this.activity, this.policies, this.rejections);
  readonly redis = new ProtocolMetrics(this.activity, this.policies, this.rejections);
  readonly grpc = new ProtocolMetrics(this.activity, this.policies, this.rejections);
  readonly scripts = new ScriptMetrics();
  /** The client connections that were closed or rejected at a limit. */
  droppedConnections = 0;
  /** How late each tick was. */
  readonly loopDelays = new Histogram();
  /** The latency of journal writes, including the flush. */
  readonly flushTimes = new Histogram();
  journalBytes = 0;
  readonly checkpointTimes = new Histogram();
  checkpointBytes = 0;
  /** See `Scrubber.age`. */
  scrubbers: readonly { readonly age: number }[] = [];
  /** The size of the data directory and the free space on its disk, in bytes, as last measured. Null if unknown. */
  disk: { readonly used: number | null; readonly free: number | null } = { used: null, free: null };
  /** The name of the directory with the data that this node has set aside as damaged, as long as it exists. */
  damagedData: string | null = null;
  /** The bytes that the store can still use, how many of them are its reserve, and whether it is down to those. */
  space: { readonly available: number; readonly reserve: number; readonly isFull: boolean } | null = null;
  /** Null without --backup. */
  backup: BackupStats | null = null;
  /** The files that the node reloads, by their label. Those that it doesn't use are null or false. */
  files: Readonly<Record<string, { readonly isRejected: boolean } | null | false>> = {};

  constructor(clock: Clock = SYSTEM_CLOCK) {
    this.clusterHistory = new ClusterHistory(this.history, clock);
  }

  /** Ends an interval of `history`, and of the recent failures and customers, at `time`, which is Unix time in milliseconds. */
  sample(time: number): void {
    for (const served of [this.http, this.redis, this.grpc]) served.recentFailures.rotate();
    this.policies.customers.tick();
    const sum = (of: (served: ProtocolMetrics) => number) => of(this.http) + of(this.redis) + of(this.grpc);
    this.history.add(time, {
      counted: sum(({ changes }) => changes.counted),
      pending: sum(({ changes }) => changes.recorded),
      rejected: sum(({ changes }) => changes.refused),
      failed: sum(({ changes }) => changes['not-counted'] + changes.unknown),
      reads: sum(({ reads }) => reads.local.answered + reads.linearizable.answered),
      decided: sum(({ decided }) => decided),
      decidedSeconds: sum(({ decidedSeconds }) => decidedSeconds),
    });
  }
}
