/** An express-rate-limit store that shares its counts across all processes, whichever node they connect to. */

import type { ClientRateLimitInfo, Options, Store } from 'express-rate-limit';
import { brand } from './brand.ts';
import { CLOCK, type Clock, SYSTEM_CLOCK } from './clock.ts';
import { counterName } from './counter-name.ts';
import { type Entry, OutOfBounds, type Quorate } from './quorate.ts';

export interface QuorateStoreOptions {
  /** The prefix of the counter names. Each limiter needs its own. Defaults to `rate-limit/`. */
  readonly prefix?: string | undefined;
  /**
   * Sends each hit with an idempotency key, so that it can be retried if its response is lost. That stores a row per
   * counter on every node for an hour. By default, such a hit fails with `Unknown` instead.
   */
  readonly idempotent?: boolean | undefined;
}

export class QuorateStore implements Store {
  /** Other processes see the same counts. */
  readonly localKeys = false;
  readonly prefix: string;
  readonly #clock: Clock;
  readonly #quorate: Quorate;
  readonly #key: null | undefined;
  #windowMs = 60_000;

  constructor(quorate: Quorate, { prefix = 'rate-limit/', idempotent = false }: QuorateStoreOptions = {}) {
    // The published type has no clock, so an application's stub of the client has none either.
    this.#clock = quorate[CLOCK] ?? SYSTEM_CLOCK;
    this.#quorate = quorate;
    this.prefix = prefix;
    this.#key = idempotent ? undefined : null;
  }

  init({ windowMs }: Pick<Options, 'windowMs'>): void {
    this.#windowMs = Math.ceil(windowMs);
  }

  async increment(key: string): Promise<ClientRateLimitInfo> {
    return infoOf(
      this.#clock,
      await this.#quorate.add(await this.#nameOf(key), 1, { window: this.#windowMs, key: this.#key }),
    );
  }

  /** Refunds one hit in the current window, which may be later than the window of the hit. Never goes below 0. */
  async decrement(key: string): Promise<void> {
    try {
      // With `saturate`, a refund after the window has expired would create a counter without a TTL.
      await this.#quorate.add(await this.#nameOf(key), -1, { min: 0, key: this.#key });
    } catch (error) {
      if (!(error instanceof OutOfBounds)) throw error;
    }
  }

  async get(key: string): Promise<ClientRateLimitInfo | undefined> {
    const entry = await this.#quorate.get(await this.#nameOf(key));
    return entry === null ? undefined : infoOf(this.#clock, entry);
  }

  async resetKey(key: string): Promise<void> {
    await this.#quorate.delete(await this.#nameOf(key));
  }

  #nameOf(key: string): Promise<string> {
    return counterName(`${this.prefix}${key}`);
  }
}
brand(QuorateStore, 'QuorateStore');

function infoOf(clock: Clock, { value, ttlMs }: Entry): ClientRateLimitInfo {
  return { totalHits: Number(value), resetTime: ttlMs === null ? undefined : new Date(clock.wall() + ttlMs) };
}
