import { setTimeout as pause } from 'node:timers/promises';
import { Durations } from '../load/histogram.ts';
import { preciseMetronome } from '../load/metronome.ts';
import type { Address } from '../peers/resp.ts';
import { Connection, type OnDone } from './connection.ts';

/** How long to wait for the last responses, and how often to look, in milliseconds. */
const [DRAIN_MS, POLL_MS] = [30_000, 5];
/** The pause before a retry, and how long after it was due a request is still retried, in milliseconds. */
const [RETRY_MS, GIVE_UP_MS] = [100, 20_000];

/**
 * The share of the warm-up during which an open loop's rate rises from 0. Until V8 has compiled its code, a node is
 * several times slower, and the backlog would set its peak memory.
 */
export const RAMP = 0.5;

export interface Traffic {
  /** One per connection. */
  readonly addresses: readonly Address[];
  /** Whether a request blocks later ones on its connection, and should therefore get an idle one. */
  readonly isBlocking: boolean;
  /** Returns the next request, encoded. */
  readonly next: () => string;
  /** The number of commands in each request. */
  readonly replies: number;
  /** The number of writes in each request. */
  readonly writes: number;
  /** The number of requests that each connection sends at once in a closed loop. */
  readonly pipeline: number;
  /** Whether a failed request is sent again on the next connection, which is safe only with an idempotency key. */
  readonly isRetried: boolean;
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
  readonly counts = { returned: 0, wrong: 0, failed: 0, failedInWarmUp: 0, retries: 0 };
  firstError: string | null = null;
  readonly #traffic: Traffic;
  readonly #connections: Connection[] = [];
  #onIdle: (connection: Connection) => void = () => {};
  #since = Number.POSITIVE_INFINITY;
  #turn = 0;
  #retrying = 0;
  readonly #stop = new AbortController();

  constructor(traffic: Traffic) {
    this.#traffic = traffic;
  }

  /** Makes `run` send no more requests, and return once those in flight are done. */
  stop(): void {
    this.#stop.abort();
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
      const warm = this.#pause(warmUp).then(() => {
        onWarm();
        this.#since = performance.now();
      });
      const total = warmUp + seconds;
      await Promise.all([
        warm,
        Number.isFinite(rate) ? this.#openLoop(rate, RAMP * warmUp, total) : this.#closedLoop(total),
      ]);
      this.#onIdle = () => {};
      const deadline = performance.now() + DRAIN_MS;
      const isBusy = () => this.#retrying > 0 || this.#connections.some(({ inFlight }) => inFlight > 0);
      while (isBusy() && performance.now() < deadline) await pause(POLL_MS);
    } finally {
      for (const connection of this.#connections) connection.close();
    }
  }

  #pause(seconds: number): Promise<void> {
    return pause(seconds * 1_000, undefined, { signal: this.#stop.signal }).catch(() => {});
  }

  #nextConnection(): Connection {
    const { addresses, replies, isRetried } = this.#traffic;
    const at = this.#turn++ % addresses.length;
    if (isRetried && this.#connections[at]?.isClosed)
      this.#connections[at] = new Connection(addresses[at] as Address, replies, this.#onDone);
    return this.#connections[at] as Connection;
  }

  #retry(request: string, due: number): void {
    this.counts.retries += 1;
    this.#retrying += 1;
    setTimeout(() => {
      this.#retrying -= 1;
      this.#nextConnection().send(request, due);
    }, RETRY_MS);
  }

  #openLoop(rate: number, ramp: number, seconds: number): Promise<void> {
    const { isBlocking, next } = this.#traffic;
    const idle = isBlocking ? [...this.#connections] : [];
    if (isBlocking) this.#onIdle = (connection) => idle.push(connection);
    let [beats, credit] = [0, 0];
    const send = (due: number) => {
      credit += Math.min(1, ++beats / (rate * ramp));
      if (credit < 1) return;
      credit -= 1;
      if (due >= this.#since) this.lateness.record(performance.now() - due);
      (idle.pop() ?? this.#nextConnection()).send(next(), due);
    };
    return preciseMetronome.beat(rate, seconds, send, this.#stop.signal);
  }

  #closedLoop(seconds: number): Promise<void> {
    const { pipeline, next } = this.#traffic;
    this.#onIdle = (connection) => {
      const now = performance.now();
      for (let count = 0; count < pipeline; count += 1) connection.send(next(), now);
    };
    for (const connection of this.#connections) this.#onIdle(connection);
    return this.#pause(seconds);
  }

  readonly #onDone: OnDone = (connection, due, value, error, request) => {
    const { counts } = this;
    const { writes, isRetried } = this.#traffic;
    const ms = performance.now() - due;
    if (error !== null && isRetried && ms < GIVE_UP_MS) return this.#retry(request, due);
    this.recent.record(ms);
    if (due >= this.#since) this.durations.record(ms);
    if (error === null) {
      if (value !== null) counts.returned += writes;
      if (value !== (this.#traffic.expected ?? value)) counts.wrong += 1;
    } else {
      counts.failed += writes;
      if (due < this.#since) counts.failedInWarmUp += writes;
      this.firstError ??= error;
    }
    if (connection.inFlight === 0 && !connection.isClosed) this.#onIdle(connection);
  };
}
