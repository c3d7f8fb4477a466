import { setTimeout as pause } from 'node:timers/promises';
import { Durations } from '../load/histogram.ts';
import { PIPELINE } from '../load/key-space.ts';
import { preciseMetronome } from '../load/metronome.ts';
import type { Address } from '../peers/resp.ts';
import { Connection, type OnDone } from './connection.ts';

/** How long to wait for the last responses, and how often to look, in milliseconds. */
const [DRAIN_MS, POLL_MS] = [30_000, 5];

export interface Traffic {
  /** One per connection. */
  readonly addresses: readonly Address[];
  /** Whether a request blocks later ones on its connection, and should therefore get an idle one. */
  readonly isBlocking: boolean;
  /** Returns the next request, encoded. */
  readonly next: () => string;
  /** The number of commands in each request. */
  readonly replies: number;
  /** The value that each request must return, if it is known. */
  readonly expected: number | undefined;
}

/** Sends requests and times them. A failed request is timed too, because leaving it out would hide the slowest ones. */
export class Generator {
  /** The latencies of the requests that were due after the warm-up. */
  readonly durations = new Durations();
  /** The latencies of all responses since the caller last reset it. */
  readonly recent = new Durations();
  /** How late requests were sent. The latencies include this. */
  readonly lateness = new Durations();
  /** These include the warm-up. `returned` counts the writes that got a value, and `wrong` the unexpected values. */
  readonly counts = { returned: 0, wrong: 0, failed: 0, failedInWarmUp: 0 };
  firstError: string | null = null;
  readonly #traffic: Traffic;
  readonly #connections: Connection[] = [];
  #onIdle: (connection: Connection) => void = () => {};
  #since = Number.POSITIVE_INFINITY;

  constructor(traffic: Traffic) {
    this.#traffic = traffic;
  }

  /**
   * Sends `rate` requests per second in an open loop, or pipelines in a closed loop if it is infinite. There is no pause
   * after the warm-up, at whose end `onWarm` is called. Times are in seconds.
   */
  async run(rate: number, warmUp: number, seconds: number, onWarm: () => void): Promise<void> {
    try {
      for (const address of this.#traffic.addresses) {
        const connection = new Connection(address, this.#traffic.replies, this.#onDone);
        this.#connections.push(connection);
        await connection.connected();
      }
      const warm = pause(warmUp * 1_000).then(() => {
        onWarm();
        this.#since = performance.now();
      });
      const total = warmUp + seconds;
      await Promise.all([
        warm,
        Number.isFinite(rate) ? this.#openLoop(rate, total) : this.#closedLoop(total),
      ]);
      this.#onIdle = () => {};
      const deadline = performance.now() + DRAIN_MS;
      while (this.#connections.some(({ inFlight }) => inFlight > 0) && performance.now() < deadline)
        await pause(POLL_MS);
    } finally {
      for (const connection of this.#connections) connection.close();
    }
  }

  #openLoop(rate: number, seconds: number): Promise<void> {
    const { isBlocking, next } = this.#traffic;
    const all = this.#connections;
    const idle = isBlocking ? [...all] : [];
    if (isBlocking) this.#onIdle = (connection) => idle.push(connection);
    let turn = 0;
    return preciseMetronome.beat(rate, seconds, (due) => {
      if (due >= this.#since) this.lateness.record(performance.now() - due);
      (idle.pop() ?? all[turn++ % all.length])?.send(next(), due);
    });
  }

  #closedLoop(seconds: number): Promise<void> {
    this.#onIdle = (connection) => {
      const now = performance.now();
      for (let count = 0; count < PIPELINE; count += 1) connection.send(this.#traffic.next(), now);
    };
    for (const connection of this.#connections) this.#onIdle(connection);
    return pause(seconds * 1_000);
  }

  readonly #onDone: OnDone = (connection, due, value, error) => {
    const { counts } = this;
    const ms = performance.now() - due;
    this.recent.record(ms);
    if (due >= this.#since) this.durations.record(ms);
    if (error === null) {
      if (value !== null) counts.returned += 1;
      if (value !== (this.#traffic.expected ?? value)) counts.wrong += 1;
    } else {
      counts.failed += 1;
      if (due < this.#since) counts.failedInWarmUp += 1;
      this.firstError ??= error;
    }
    if (connection.inFlight === 0 && !connection.isClosed) this.#onIdle(connection);
  };
}
