/** What the routes that stream from a snapshot share. */

import type { ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import type { Context } from 'koa';
import type { Clock, Timer } from '../../../base/clock.ts';
import { MAX_SNAPSHOT_AGE_MS, type PoolLimits, RANKS } from '../../../base/limits.ts';
import { type Holder, Pool, type Refusal } from '../../../base/overload/pool.ts';
import type { OpenSnapshot } from '../../../service/api/execute.ts';
import { unavailable } from '../../../service/api/reasons.ts';
import type { Headers } from '../response.ts';
import { type KoaRoute, perApp } from '../route.ts';
import { RoundRobin } from './round-robin.ts';
import { unavailableResponse } from './values.ts';

/** How long a request waits for a slot that other tokens hold. */
const SLOT_TIMEOUT_MS = 10_000;
/** While one waits, the running ones are checked this often, and can be aborted once this many checks found their clients behind. */
const STALL_CHECK_INTERVAL_MS = 250;
const MAX_STALLS = 8;

export const snapshotTurns = perApp(() => new RoundRobin());

/** A request that has a slot, or waits for one. */
interface Use {
  readonly holder: Holder;
  readonly response: ServerResponse;
  /** The number of checks at which it was waiting for its client to read. */
  stalls: number;
}

/**
 * Limits concurrent snapshots. If all slots are in use, each token may queue one request. Ranks can't distinguish a billing job from a
 * customer with an unrelated prefix, so a client also loses its slot if it reads slowly while others are waiting.
 */
class Slots extends Pool {
  readonly #clock: Clock;
  readonly #running = new Set<Use>();
  /** In the order of arrival. */
  readonly #waiting = new Map<Holder, () => void>();
  /** When each token last lost a slot, on the monotonic clock. */
  readonly #evictedAt = new WeakMap<Holder, number>();
  #checks: Timer | undefined;

  constructor(what: string, limits: PoolLimits, clock: Clock) {
    super(what, limits);
    this.#clock = clock;
  }

  /** Resolves to null once `use` has a slot. */
  async enter(use: Use): Promise<Refusal | null> {
    const { holder } = use;
    const take = () => {
      const refusal = this.acquire(holder);
      if (refusal === null) this.#running.add(use);
      return refusal;
    };
    const refusal = take();
    if (refusal === null || refusal.rank === null || this.#waiting.has(holder)) return refusal;
    return new Promise((resolve) => {
      const end = (result: Refusal | null) => {
        this.#clock.clear(timer);
        this.#waiting.delete(holder);
        resolve(result);
      };
      const timer = this.#clock.setTimeout(() => end(refusal), SLOT_TIMEOUT_MS).unref();
      this.#waiting.set(holder, () => take() ?? end(null));
      this.#checks ??= this.#clock.setInterval(() => this.#check(), STALL_CHECK_INTERVAL_MS).unref();
    });
  }

  leave(use: Use): void {
    if (!this.#running.delete(use)) return;
    this.release(use.holder);
    for (const holder of this.#queue) this.#waiting.get(holder)?.();
  }

  /** Tokens that have lost a slot go last, so that they can't crowd the queue instead. */
  get #queue(): Holder[] {
    const time = (holder: Holder) => this.#evictedAt.get(holder) ?? 0;
    return [...this.#waiting.keys()].sort((a, b) => time(a) - time(b));
  }

  #check(): void {
    if (this.#waiting.size === 0) {
      this.#clock.clear(this.#checks);
      this.#checks = undefined;
    }
    for (const use of this.#running) if (use.response.writableNeedDrain) use.stalls += 1;
    for (const waiter of this.#queue) {
      const rank = this.#waiting.has(waiter) ? (this.refusal(waiter)?.rank ?? null) : null;
      if (rank === null) continue;
      const [slowest] = [...this.#running]
        .filter(({ holder, stalls }) => stalls >= MAX_STALLS && holder.rank >= Math.max(rank, RANKS.service))
        .sort((a, b) => b.holder.rank - a.holder.rank || b.stalls - a.stalls);
      if (slowest === undefined) continue;
      this.#evictedAt.set(slowest.holder, this.#clock.monotonic());
      slowest.response.destroy();
      this.leave(slowest);
    }
  }
}

/**
 * Runs `handle` only while its token has a slot. The slot covers the surveys and the turns as well as the snapshot, so
 * requests without one take nothing from those that have one.
 */
export function inSlot(what: string, limits: PoolLimits, handle: KoaRoute['handle']): KoaRoute['handle'] {
  const slotsOf = perApp(({ service }) => new Slots(what, limits, service.clock));
  return async (call, ctx, body) => {
    const slots = slotsOf(call.app);
    const use = { holder: call.client, response: ctx.res, stalls: 0 };
    const refusal = await slots.enter(use);
    if (refusal !== null) return unavailableResponse(unavailable(refusal.reason), {});
    try {
      return await handle(call, ctx, body);
    } finally {
      slots.leave(use);
    }
  };
}

/** Sends `body` as fast as the client reads it, and closes the snapshot. An error after the headers aborts the connection. */
export async function streamSnapshot(
  ctx: Context,
  clock: Clock,
  snapshot: OpenSnapshot,
  body: AsyncIterable<string>,
  headers: Headers,
): Promise<void> {
  const { res: response } = ctx;
  const { unresponsive } = snapshot;
  const deadline = clock.setTimeout(() => response.destroy(), MAX_SNAPSHOT_AGE_MS);
  try {
    ctx.respond = false;
    response.writeHead(200, {
      ...headers,
      'Cache-Control': 'no-store',
      ...(unresponsive.length > 0 && { 'Counter-Unreachable': unresponsive.join(', ') }),
    });
    // The first piece can take a while to fill.
    response.flushHeaders();
    // The pipeline would wait for the end to be sent, and a client that doesn't read could keep its slot with any report.
    if (ctx.method !== 'HEAD' && !response.destroyed) await pipeline(body, response, { end: false });
    response.end();
  } catch (error) {
    response.destroy();
    ctx.app.emit('error', error as Error);
  } finally {
    clock.clear(deadline);
    snapshot.close();
  }
}
