/** Lets web pages of the given origins use counters (WHATWG Fetch, "CORS protocol"). */
import type { Middleware } from 'koa';
import { OF_COUNTERS } from './errors.ts';

/** A page sends a token of its own. The password that a browser keeps for the dashboard is not allowed. */
const PREFLIGHT = {
  'Access-Control-Allow-Methods': 'GET, POST, PUT, DELETE',
  'Access-Control-Allow-Headers': 'Authorization, Content-Type, Idempotency-Key',
  'Access-Control-Max-Age': '600',
};

export function allowOrigins(origins: readonly string[]): Middleware {
  return (ctx, next) => {
    const origin = ctx.get('Origin');
    if (!origins.includes(origin) || !OF_COUNTERS.test(ctx.url)) return next();
    ctx.set({ 'Access-Control-Allow-Origin': origin, 'Access-Control-Expose-Headers': '*' });
    if (ctx.method !== 'OPTIONS') return next();
    // A browser asks this first, and without a token.
    ctx.status = 204;
    return ctx.set(PREFLIGHT);
  };
}
