/** A soak's load: operations at a constant rate, no matter what happens to the nodes. */
import { setTimeout as pause } from 'node:timers/promises';
import type { NodeProcess } from '../../testbed/cluster/processes.ts';
import { Durations } from '../load/histogram.ts';
import { type AvailableNodes, FailoverClient } from './client.ts';
import type { Workload } from './workload.ts';

const CLIENTS = 64;
/** A longer stall means that the whole machine was suspended. Operations that were due in that time are skipped. */
const SUSPENDED_MS = 2_000;

/** The operations since the previous reporting interval. */
export interface Part {
  readonly operations: number;
  readonly durations: Durations;
}

export class Traffic {
  readonly #workload: Workload;
  readonly #clients: readonly FailoverClient[];
  readonly #free: FailoverClient[];
  readonly #due: number[] = [];
  readonly #inFlight = new Set<Promise<void>>();
  #durations = new Durations();
  /** The error of the first operation that failed, which ends the load. */
  #failure: unknown = null;

  constructor(workload: Workload, nodes: AvailableNodes, seed: number) {
    this.#workload = workload;
    this.#clients = Array.from(
      { length: CLIENTS },
      (_, index) => new FailoverClient(nodes, seed * 1_000 + index),
    );
    this.#free = [...this.#clients];
  }

  begin(): Promise<void> {
    return this.#workload.begin(this.#clients);
  }

  churn(count: number): Promise<void> {
    return this.#workload.churn(this.#clients[0] as FailoverClient, count);
  }

  /** Schedules `rate` operations per second in an open loop, and times each from its scheduled start. Throws if one fails. */
  async run(rate: number, signal: AbortSignal): Promise<void> {
    for (let next = performance.now(); !signal.aborted && this.#failure === null; await pause(1)) {
      const now = performance.now();
      if (now - next > SUSPENDED_MS) next = now;
      for (; next <= now; next += 1_000 / rate) this.#fallDue(next);
    }
    while (this.#inFlight.size > 0) await Promise.all(this.#inFlight);
    if (this.#failure !== null) throw this.#failure;
  }

  take(): Part {
    const durations = this.#durations;
    this.#durations = new Durations();
    return { operations: durations.count, durations };
  }

  /** Throws if the nodes' state does not match the operations. */
  async verify(nodes: readonly NodeProcess[]): Promise<void> {
    try {
      // A write that failed has an unknown outcome, so the sums would only report it a second time.
      if (this.#failure === null) await this.#workload.verify(this.#clients, nodes);
    } finally {
      for (const client of this.#clients) client.close();
    }
  }

  #fallDue(intended: number): void {
    const client = this.#free.pop();
    if (client === undefined) {
      this.#due.push(intended);
      return;
    }
    const working = this.#work(client, intended).finally(() => this.#inFlight.delete(working));
    this.#inFlight.add(working);
  }

  async #work(client: FailoverClient, first: number): Promise<void> {
    for (let intended: number | undefined = first; intended !== undefined; intended = this.#due.shift()) {
      await this.#workload.operate(client).catch((error: unknown) => {
        this.#failure ??= error;
        this.#due.length = 0;
      });
      this.#durations.record(performance.now() - intended);
    }
    this.#free.push(client);
  }
}
