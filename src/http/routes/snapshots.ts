/** What the routes that stream from a snapshot share. */
import { pipeline } from 'node:stream/promises';
import type { Context } from 'koa';
import type { OpenSnapshot } from '../../api/execute.ts';
import { unavailable } from '../../api/reasons.ts';
import { MAX_SNAPSHOT_AGE_MS, type PoolLimits, SLOT_TIMEOUT_MS } from '../../limits.ts';
import { type Holder, Pool, type Refusal } from '../../net/pool.ts';
import type { Headers } from '../response.ts';
import { type KoaRoute, perApp } from '../route.ts';
import { RoundRobin } from './round-robin.ts';
import { unavailableResponse } from './values.ts';

export const snapshotTurns = perApp(() => new RoundRobin());

/** A pool for which tokens queue, so that those of one rank take turns. Each has one place in the queue. */
class Slots extends Pool {
  /** In the order of arrival. */
  readonly #waiting = new Map<Holder, (refusal: Refusal | null) => void>();

  /** Resolves to null once `holder` has a slot. */
  async wait(holder: Holder): Promise<Refusal | null> {
    const refusal = this.acquire(holder);
    if (refusal === null || refusal.isOwnLimit || this.#waiting.has(holder)) return refusal;
    return new Promise((resolve) => {
      const end = (result: Refusal | null) => {
        clearTimeout(timer);
        this.#waiting.delete(holder);
        resolve(result);
      };
      const timer = setTimeout(end, SLOT_TIMEOUT_MS, refusal).unref();
      this.#waiting.set(holder, end);
    });
  }

  override release(holder: Holder): void {
    super.release(holder);
    for (const [next, end] of this.#waiting) if (this.acquire(next) === null) end(null);
  }
}

/**
 * Runs `handle` only while its token has a slot. The slot covers the surveys and the turns as well as the snapshot, so
 * requests without one take nothing from those that have one.
 */
export function inSlot(what: string, limits: PoolLimits, handle: KoaRoute['handle']): KoaRoute['handle'] {
  const slotsOf = perApp(() => new Slots(what, limits));
  return async (call, ctx, body) => {
    const slots = slotsOf(call.app);
    const refusal = await slots.wait(call.client);
    if (refusal !== null) return unavailableResponse(unavailable(refusal.reason), {});
    try {
      return await handle(call, ctx, body);
    } finally {
      slots.release(call.client);
    }
  };
}

/** Sends `body` as fast as the client reads it, and closes the snapshot. An error after the headers aborts the connection. */
export async function streamSnapshot(
  ctx: Context,
  snapshot: OpenSnapshot,
  body: AsyncIterable<string>,
  headers: Headers,
): Promise<void> {
  const { res: response } = ctx;
  const { unresponsive } = snapshot;
  const deadline = setTimeout(() => response.destroy(), MAX_SNAPSHOT_AGE_MS);
  try {
    ctx.respond = false;
    response.writeHead(200, {
      ...headers,
      'Cache-Control': 'no-store',
      ...(unresponsive.length > 0 && { 'Counter-Unreachable': unresponsive.join(', ') }),
    });
    // The pipeline would wait for the end to be sent, and a client that doesn't read could keep its slot with any report.
    if (ctx.method !== 'HEAD' && !response.destroyed) await pipeline(body, response, { end: false });
    response.end();
  } catch (error) {
    response.destroy();
    ctx.app.emit('error', error);
  } finally {
    clearTimeout(deadline);
    snapshot.close();
  }
}
