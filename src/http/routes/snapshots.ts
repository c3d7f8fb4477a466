/** What the routes that stream from a snapshot share. */
import { pipeline } from 'node:stream/promises';
import type { Context } from 'koa';
import type { OpenSnapshot } from '../../api/execute.ts';
import { MAX_SNAPSHOT_AGE_MS } from '../../limits.ts';
import type { Headers } from '../response.ts';
import { perApp } from '../route.ts';
import { RoundRobin } from './round-robin.ts';

export const snapshotTurns = perApp(() => new RoundRobin());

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
    if (ctx.method === 'HEAD' || response.destroyed) response.end();
    else await pipeline(body, response).catch((error: unknown) => ctx.app.emit('error', error));
  } finally {
    clearTimeout(deadline);
    snapshot.close();
  }
}
