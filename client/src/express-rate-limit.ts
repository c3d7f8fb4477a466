/** A store for express-rate-limit: all processes count together, whichever node they ask. */
import type { ClientRateLimitInfo, Options, Store } from 'express-rate-limit';
import type { Quorate } from './quorate.ts';
import { type Count, hit, look } from './window.ts';

export interface QuorateStoreOptions {
  /** The prefix of the counters' names: each limiter needs its own. `rate-limit/` if not given. */
  readonly prefix?: string | undefined;
}

export class QuorateStore implements Store {
  /** Other processes see the same counts. */
  readonly localKeys = false;
  readonly prefix: string;
  readonly #quorate: Quorate;
  #windowMs = 60_000;

  constructor(quorate: Quorate, { prefix = 'rate-limit/' }: QuorateStoreOptions = {}) {
    this.#quorate = quorate;
    this.prefix = prefix;
  }

  init({ windowMs }: Pick<Options, 'windowMs'>): void {
    this.#windowMs = windowMs;
  }

  async increment(key: string): Promise<ClientRateLimitInfo> {
    return infoOf(await hit(this.#quorate, this.#nameOf(key), 1, this.#windowMs));
  }

  /** Takes back one hit, if its window has not ended meanwhile. */
  async decrement(key: string): Promise<void> {
    await this.#quorate.add(this.#nameOf(key), -1, { min: 0, saturate: true });
  }

  async get(key: string): Promise<ClientRateLimitInfo | undefined> {
    const count = await look(this.#quorate, this.#nameOf(key));
    return count.value === 0 ? undefined : infoOf(count);
  }

  async resetKey(key: string): Promise<void> {
    await this.#quorate.reset(this.#nameOf(key));
  }

  #nameOf(key: string): string {
    return `${this.prefix}${key}`;
  }
}

function infoOf({ value, endsAfter }: Count): ClientRateLimitInfo {
  return { totalHits: value, resetTime: endsAfter === null ? undefined : new Date(Date.now() + endsAfter) };
}
