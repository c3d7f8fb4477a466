/** A rate-limiter-flexible limiter that shares its counts across all processes, whichever node they connect to. */
import { RateLimiterMemcache, RateLimiterRes, type RateLimiterStoreAbstract } from 'rate-limiter-flexible';
import { brand } from './brand.ts';
import { counterName } from './counter-name.ts';
import { MAX_DIGITS } from './limits.ts';
import { type Entry, NotCounted, type Quorate, QuorateError } from './quorate.ts';

/** The base class of all stores. The package exports only its type. */
const StoreAbstract: typeof RateLimiterStoreAbstract = Object.getPrototypeOf(RateLimiterMemcache);

type StoreOptions = ConstructorParameters<typeof RateLimiterStoreAbstract>[0];

/** With an empty `keyPrefix`, the base class passes a numeric key on as a number. */
type Key = string | number;

export interface RateLimiterQuorateOptions extends StoreOptions {
  readonly storeClient: Quorate;
  /**
   * Sends each `consume`, `penalty` and `reward` with an idempotency key, so that it can be retried if its response is
   * lost. That stores a row per counter on every node for an hour. By default, such a call fails with `Unknown` instead.
   */
  readonly idempotent?: boolean | undefined;
}

/**
 * The longest TTL, ten years, represents a duration of 0 (forever). A counter without any TTL would get one from the next
 * `consume`, which would end a permanent block.
 */
const NEVER_MS = 315_360_000_000;
/** A negative amount requires a lower bound, but the library lets rewards take a key below 0. */
const NO_MINIMUM = 1n - 10n ** BigInt(MAX_DIGITS);

/**
 * A rate-limiter-flexible store. The base class calls the methods with an underscore.
 *
 * As with the library's own stores, `reward` applies to the current window, so a late one raises that window's limit.
 */
export class RateLimiterQuorate extends StoreAbstract {
  readonly #quorate: Quorate;
  readonly #key: null | undefined;

  constructor(options: RateLimiterQuorateOptions) {
    super(options);
    if (typeof options.storeClient?.add !== 'function')
      throw new QuorateError(
        'invalid-argument',
        'storeClient must be a client: new Quorate({ nodes: [...] })',
      );
    this.#quorate = options.storeClient;
    this.#key = options.idempotent ? undefined : null;
  }

  /**
   * Adds points or, for `set` and `block`, replaces them. Both are atomic, so a concurrent attempt can't slip through.
   */
  async _upsert(key: Key, points: number | string, durationMs: number, replaces = false): Promise<Entry> {
    const name = await counterName(String(key));
    const amount = amountOf(points);
    const ttl = durationMs > 0 ? Math.min(Math.max(Math.round(durationMs), 1), NEVER_MS) : NEVER_MS;
    // These always have a key, because they are rare and a lost block would let attempts through.
    if (replaces) return this.#quorate.set(name, amount, { ttl });
    const min = amount < 0n ? NO_MINIMUM : undefined;
    return this.#quorate.add(name, amount, { window: ttl, min, key: this.#key });
  }

  /** A `consume` over the limit has counted its points before it blocks the key, so it must not fail with `NotCounted`. */
  _afterConsume(resolve: unknown, reject: (reason: unknown) => void, ...rest: unknown[]): void {
    const fail = (cause: unknown) => {
      if (!(cause instanceof NotCounted)) return reject(cause);
      reject(
        new QuorateError(cause.code, 'the points were consumed, but the key was not blocked', { cause }),
      );
    };
    // The package's types omit this method.
    Reflect.get(StoreAbstract.prototype, '_afterConsume').call(this, resolve, fail, ...rest);
  }

  async _get(key: Key): Promise<Entry | null> {
    return this.#quorate.get(await counterName(String(key)));
  }

  async _delete(key: Key): Promise<boolean> {
    return this.#quorate.delete(await counterName(String(key)));
  }

  _getRateLimiterRes(_key: Key, changed: number, { value, ttlMs }: Entry): RateLimiterRes {
    const consumed = Number(value);
    const msBeforeNext = ttlMs === null || ttlMs > NEVER_MS / 2 ? -1 : ttlMs;
    return new RateLimiterRes(
      Math.max(this.points - consumed, 0),
      msBeforeNext,
      consumed,
      consumed === changed,
    );
  }
}
brand(RateLimiterQuorate, 'RateLimiterQuorate');

/** Like the library's Redis store, accepts integers and strings of digits. */
function amountOf(points: number | string): bigint {
  if (typeof points === 'string' ? /^[0-9]+$/.test(points) : Number.isInteger(points)) return BigInt(points);
  throw new QuorateError('invalid-argument', `points must be an integer; got ${points}`);
}
