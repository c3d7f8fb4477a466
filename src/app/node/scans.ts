/** The requests that read many counters from the local store: listings, exports and reports. */

import { explain } from '../../base/observe/explain.ts';
import {
  foundersOf,
  type NodeStore,
  type Snapshot,
  type SnapshotReply,
  stalenessOf,
} from '../../consensus/index.ts';
import { type Assignment, NO_ASSIGNMENT } from '../../counter/limits/policy.ts';
import { stateIn } from '../../counter/machine.ts';
import { hasTtl, valueIn, visibleState } from '../../counter/state/state.ts';
import { keepsHistory, type Value, visibleValue } from '../../counter/value.ts';
import type {
  BackupRequest,
  Export,
  OpenReport,
  OpenSnapshot,
  Result,
  Unavailable,
} from '../../service/api/execute.ts';
import type { NoHistory } from '../../service/api/history-reads.ts';
import { isShadowName } from '../../service/api/names.ts';
import {
  failureOf,
  isolated,
  NO_TIME,
  needsEveryNode,
  type Reasons,
  unavailable,
} from '../../service/api/reasons.ts';
import type { CounterCoreReply } from '../../service/api/replies.ts';
import type { Listing } from '../../service/api/service.ts';
import { backupOf, statesUnder } from '../../service/backup/export.ts';
import type { CounterCore } from '../../service/counter-core.ts';
import type { ServedNode } from './served-node.ts';
import { servingCore, unavailableReason } from './standing.ts';

type ExportRequest = BackupRequest & { readonly type: 'export' };

type ReportRequest = BackupRequest & { readonly type: 'report' };

export class Scans {
  readonly #node: ServedNode;
  readonly #store: Pick<NodeStore, 'snapshot'>;
  readonly #reasons: Reasons;

  constructor(node: ServedNode, store: Pick<NodeStore, 'snapshot'>, reasons: Reasons) {
    this.#node = node;
    this.#store = store;
    this.#reasons = reasons;
  }

  list(after: string | null, limit: number, prefix: string, allowsStale: boolean): Listing | Unavailable {
    const core = servingCore(this.#node);
    if (core === null) return isolated(unavailableReason(this.#node));
    const staleness = allowsStale ? null : stalenessOf(core);
    if (staleness !== null) return core.status.hasMajority ? unavailable(staleness) : isolated(staleness);
    return scanned(() => {
      const registers = core.local.counters.page(after, limit, prefix);
      const { now, isSet } = this.#node.clusterClock;
      if (!isSet && !allowsStale && registers.some(({ register }) => hasTtl(stateIn(register.chosen))))
        return unavailable(NO_TIME);
      const values: [string, Value][] = [];
      const assignments = new Map<string, Assignment>();
      const withHolds: string[] = [];
      for (const { counter, register } of registers) {
        if (register.chosen === null || isShadowName(counter)) continue;
        const state = stateIn(register.chosen);
        const value = visibleValue(valueIn(visibleState(state, core.status.closed)), now);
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
  export({ isLocal, selection }: ExportRequest, done: (result: Result<'export'>) => void): void {
    const { core } = this.#node;
    const from = this.#node.clusterClock.now;
    const open = () =>
      this.#open((snapshot) => {
        const { now, isSynchronized } = this.#node.clusterClock;
        return {
          type: 'export',
          taken: { from: Math.min(from, now), to: now },
          ...backupOf(snapshot, {
            cluster: foundersOf(this.#node.membership),
            self: isLocal ? this.#node.id : null,
            now,
            isSynchronized,
            selection,
          }),
        } as const;
      });
    if (isLocal) done(open());
    else if (core === null) done(isolated(unavailableReason(this.#node)));
    else this.#awaitSnapshot(core, open, done, false);
  }

  report(
    core: CounterCore,
    { prefix, all, time }: ReportRequest,
    done: (result: Result<'report'>) => void,
  ): void {
    const era = core.snapshots.closeTime(time);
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
      core.snapshots.finalize(false, (failure) =>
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
    core.snapshots.take(reopen, finish, all);
  }

  #open<T>(read: (snapshot: Snapshot) => T): (T & OpenSnapshot) | Unavailable {
    return scanned(() => {
      const snapshot = this.#store.snapshot();
      return { ...read(snapshot), unresponsive: [], close: () => snapshot.close() };
    });
  }
}

/** Runs a scan of the local store, and reports a read error as `unavailable`. */
function scanned<T extends Listing | OpenSnapshot | Unavailable>(scan: () => T): T | Unavailable {
  try {
    return scan();
  } catch (error) {
    return unavailable(`this node's store cannot be read: ${explain(error)}`);
  }
}

/** Whether a request that needs every node has failed although this node isn't isolated. */
export function lacksMinority(
  core: CounterCore,
  reply: CounterCoreReply | NoHistory,
): reply is CounterCoreReply & { readonly type: 'no majority' } {
  return reply.type === 'no majority' && reply.unresponsive.length > 0 && core.status.hasMajority;
}
