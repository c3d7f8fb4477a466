/** What a node says about its backups. The status, the metrics and the log all come from here, so they agree. */

import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import type { BackupStats } from '../statistics/metrics.ts';
import type { StoredChain } from './stored-chain.ts';

/** A new chain cures a loss within seconds, so it stays on display for this long, to be seen. */
const LOSS_SHOWN_MS = 3_600_000;

const FAILED_ADVICE =
  'Clients are not affected, and the node keeps trying. See docs/operate/backup.md#when-backups-fail';
const LOST_ADVICE =
  'The node starts a new chain. Find out what has changed the files, and see what is left with `quorate backups LOCATION --verify`.';

/** The file that is due, or the full file of the next chain. They can fail independently. */
export type Task = 'due' | 'full';

export class BackupHealth implements BackupStats {
  failures = 0;
  bytes = 0;
  /** The chain with the latest file that was read back, which may be from before a restart. */
  chain: StoredChain | null = null;
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #throttledLog: Log;
  readonly #errors = new Map<Task, string>();
  /** On the monotonic clock, like that of the loss. */
  readonly #startedAt: number;
  #loss: { readonly reason: string; readonly at: number } | null = null;

  constructor(log: Log, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#startedAt = clock.monotonic();
    this.#throttledLog = throttled(log, { by: ['reason'], clock });
  }

  get time(): number | null {
    return this.chain?.latest?.time ?? null;
  }

  get age(): number {
    return (this.#clock.monotonic() - (this.chain?.latest?.at ?? this.#startedAt)) / 1_000;
  }

  get error(): string | null {
    return this.#errors.get('due') ?? this.#errors.get('full') ?? null;
  }

  get lost(): string | null {
    return this.#loss !== null && this.#clock.monotonic() - this.#loss.at < LOSS_SHOWN_MS
      ? this.#loss.reason
      : null;
  }

  failed(task: Task, reason: string): void {
    this.failures += 1;
    this.#errors.set(task, reason);
    this.#throttledLog('warn', 'backup failed', { reason, advice: FAILED_ADVICE });
  }

  succeeded(task: Task): void {
    if (this.#errors.delete(task) && this.error === null) this.#log('info', 'backups resumed');
  }

  /** Files that were reported as stored can no longer be restored. */
  noteLoss(reason: string): void {
    this.#loss = { reason, at: this.#clock.monotonic() };
    this.#errors.set('due', reason);
    this.#log('warn', 'backups lost', { reason, advice: LOST_ADVICE });
  }
}
