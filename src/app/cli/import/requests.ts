/** The requests of an import. Each record is sent until it has a final outcome, at whichever node takes it. */
import * as z from 'zod';
import { type Clock, SYSTEM_CLOCK } from '../../../base/clock.ts';
import { compiled, tryParseJson } from '../../../base/json.ts';
import type { BackupTimes } from '../../../service/backup/live-import.ts';
import { type BackupRecord, isEntry, RestoreResult } from '../../../service/backup/records.ts';
import { Failover } from '../failover.ts';
import { OneCluster } from '../members.ts';
import { expectOk, isInDoubt, NoResponseError, requestNode, withRetries } from '../request.ts';
import type { Target, Targets } from '../targets.ts';

export interface Destination {
  readonly node: Targets;
  readonly overwrite?: true;
  /** During a restore: the SHA-256 of the backup that the cluster awaits. */
  readonly backup?: string;
  readonly clock?: Clock;
}

/** The fields of a request that say what to do with its records. */
export type ImportMode = { readonly overwrite: boolean } | { readonly undoErase: true };

export type FinalOutcome = Exclude<RestoreResult['outcome'], 'unavailable' | 'unknown'>;
export type FinalResult = RestoreResult & { readonly outcome: FinalOutcome };

const isFinal = (result: RestoreResult | undefined): result is FinalResult =>
  result !== undefined && result.outcome !== 'unknown' && result.outcome !== 'unavailable';

const Results = z.object({
  counters: z.array(RestoreResult).default([]),
  entries: z.array(RestoreResult).default([]),
});

/** Null if the body is not from a node, such as the error page of a proxy. */
function resultsIn(body: string, expected: number): RestoreResult[] | null {
  const parsed = tryParseJson(compiled(Results), body);
  const results = parsed && [...parsed.counters, ...parsed.entries];
  return results?.length === expected ? results : null;
}

/** Its methods may run concurrently. */
export class ImportRequests {
  readonly #to: Destination;
  readonly #times: BackupTimes;
  readonly #clock: Clock;
  readonly #failover: Failover;
  readonly #cluster: OneCluster;
  /** The reasons for waiting that have been printed. Concurrent requests usually have the same one. */
  readonly #printed = new Set<string>();
  /** For each node in `abandoned`, the value of `#doubts` after its latest request with an unknown outcome. */
  readonly #abandoned = new Map<Target, number>();
  #doubts = 0;
  #hasWritten = false;

  constructor(to: Destination, times: BackupTimes) {
    this.#to = to;
    this.#times = times;
    this.#clock = to.clock ?? SYSTEM_CLOCK;
    this.#failover = new Failover(to.node, this.#clock);
    this.#cluster = new OneCluster(to.node, this.#clock);
  }

  /** The nodes that have not completed a request that was sent after one whose outcome is unknown. */
  get abandoned(): Iterable<Target> {
    return this.#abandoned.keys();
  }

  /** Whether an attempt may have written records without reporting them. The retry then sees them as existing. */
  get hasLostResults(): boolean {
    return this.#doubts > 0;
  }

  get mayHaveWritten(): boolean {
    return this.#hasWritten || this.hasLostResults;
  }

  raiseHorizon(horizon: number): Promise<void> {
    const { overwrite = false, backup } = this.#to;
    const json = { horizon, overwrite, backup };
    return this.#retry(async (node, signal) => {
      const request = { json, accept: 'application/json', signal, clock: this.#clock };
      const response = await requestNode(node, '/import', request);
      if (resultsIn(expectOk(node, response).body, 0) === null) throw unexpectedResponse(node);
    });
  }

  /** Takes either counters or entries, and no more than fit into one request. Returns their results in the same order. */
  async send(records: readonly BackupRecord[], mode: ImportMode): Promise<FinalResult[]> {
    const results: (RestoreResult | undefined)[] = records.map(() => undefined);
    for (;;) {
      const left = records.filter((_, at) => !isFinal(results[at]));
      if (left.length === 0) return results as FinalResult[];
      const latest = (await this.#retry((node, signal) => this.#attempt(left, mode, node, signal))).values();
      for (const [at, result] of results.entries()) if (!isFinal(result)) results[at] = latest.next().value;
    }
  }

  readonly #retry: Failover['run'] = (attempt) =>
    withRetries(
      () =>
        this.#failover.run((node, signal) => this.#cluster.expect(node).then(() => attempt(node, signal))),
      this.#printed,
      this.#clock,
    );

  /** Rejects if no record got a final outcome. */
  async #attempt(
    records: readonly BackupRecord[],
    mode: ImportMode,
    node: Target,
    signal?: AbortSignal,
  ): Promise<RestoreResult[]> {
    const list = records.some(isEntry) ? { entries: records } : { counters: records, times: this.#times };
    const request = {
      json: { ...list, ...mode, backup: this.#to.backup },
      accept: 'application/json',
      signal,
      clock: this.#clock,
    };
    const earlierDoubts = this.#doubts;
    const response = await requestNode(node, '/import', request).catch((error: unknown) => {
      if (error instanceof NoResponseError && error.mayHaveArrived) this.#doubt(node);
      throw error;
    });
    const results = resultsIn(response.body, records.length);
    if (results?.some(({ outcome }) => outcome === 'unknown') ?? isInDoubt(response)) this.#doubt(node);
    else if (response.status === 200 && (this.#abandoned.get(node) ?? 0) <= earlierDoubts)
      this.#abandoned.delete(node);
    if (results?.some(isFinal)) {
      this.#hasWritten ||= results.some(({ outcome }) =>
        ['created', 'overwritten', 'merged'].includes(outcome),
      );
      return results;
    }
    expectOk(node, response);
    throw unexpectedResponse(node);
  }

  #doubt(node: Target): void {
    this.#doubts += 1;
    this.#abandoned.set(node, this.#doubts);
  }
}

function unexpectedResponse(node: Target): Error {
  return new Error(`${node} returned an unexpected response; is it a Quorate node?`);
}
