/** Fake time for tests in which the client must get past its backoffs, but no request may time out, however slow the machine is. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { ClientRequest } from 'node:http';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { Clock } from '../../clients/js/src/clock.ts';
import { SETTLE_PAUSE_MS } from '../../clients/js/src/limits.ts';
import { Quorate, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { FakeClock } from '../fake-clock.ts';

/** The longest pause between two attempts. A later timer, such as the extension of a job's hold, waits for the test. */
const MAX_PAUSE_MS = 1.5 * SETTLE_PAUSE_MS;

/** Skips to the client's next timer, but only while no request is in flight. */
export class IdleClock implements Clock {
  readonly #clock = new FakeClock();
  readonly #requests = new Set<unknown>();
  #sent = 0;
  #isSkipping = false;
  #isStopped = false;

  readonly wall = this.#clock.wall;
  readonly monotonic = this.#clock.monotonic;
  readonly setInterval = this.#clock.setInterval;
  readonly clear = this.#clock.clear;

  readonly setTimeout: Clock['setTimeout'] = (run, ms) => {
    void this.#skip();
    return this.#clock.setTimeout(run, ms);
  };

  /** Time stands still until the request has ended. */
  began(request: unknown): void {
    this.#sent += 1;
    this.#requests.add(request);
  }

  ended(request: unknown): void {
    this.#requests.delete(request);
    void this.#skip();
  }

  /** Lets time pass until the client has sent `retries` more requests, because those that will get no response have timed out. */
  async timeOutAttempts(retries = 1): Promise<void> {
    for (const end = this.#sent + retries; this.#sent < end; await nextTurn()) this.#clock.advance(1);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #skip(): Promise<void> {
    if (this.#isSkipping) return;
    this.#isSkipping = true;
    for (;;) {
      // The client first reacts to what has happened, which may start a request.
      await nextTurn();
      if (this.#isStopped || this.#requests.size > 0) break;
      const ms = this.#clock.untilNext;
      if (ms > MAX_PAUSE_MS) break;
      this.#clock.advance(ms);
    }
    this.#isSkipping = false;
  }
}

/** A clock that waits for each request that this process sends during the test, with node:http or with `fetch`. */
export function networkClock(t: ExecutionContext): IdleClock {
  const clock = new IdleClock();
  const listen = (channel: string, listener: (request: ClientRequest) => void) => {
    const onMessage = (message: unknown) => listener((message as { request: ClientRequest }).request);
    subscribe(channel, onMessage);
    t.teardown(() => void unsubscribe(channel, onMessage));
  };
  listen('http.client.request.created', (request) => {
    clock.began(request);
    request.once('close', () => clock.ended(request));
  });
  listen('undici:request:create', (request) => clock.began(request));
  listen('undici:request:trailers', (request) => clock.ended(request));
  listen('undici:request:error', (request) => clock.ended(request));
  t.teardown(() => clock.stop());
  return clock;
}

/** A client of servers in this process. */
export function clientOf(
  t: ExecutionContext,
  nodes: readonly string[],
  options: QuorateOptions = {},
): Quorate {
  return new Quorate({ nodes, ...options }, networkClock(t));
}
