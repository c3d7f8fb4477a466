/** Lets web pages of the given origins use counters (WHATWG Fetch, "CORS protocol"). */
import type { IncomingMessage } from 'node:http';
import type { Middleware } from 'koa';
import { OF_COUNTERS } from './errors.ts';

/** A page sends a token of its own. The password that a browser keeps for the dashboard is not allowed. */
const PREFLIGHT = {
  'Access-Control-Allow-Methods': 'GET, POST, PUT, DELETE',
  'Access-Control-Allow-Headers': 'Authorization, Content-Type, Idempotency-Key',
  'Access-Control-Max-Age': '600',
};

/** Whether the request comes from a page of one of `origins`, and is for counters. No page may use other routes. */
export function isAllowedOrigin(origins: readonly string[], { headers, url = '' }: IncomingMessage): boolean {
  return origins.includes(headers.origin ?? '') && OF_COUNTERS.test(url);
}

export function allowOrigins(origins: readonly string[]): Middleware {
  return (ctx, next) => {
    if (!isAllowedOrigin(origins, ctx.req)) return next();
    const origin = ctx.get('Origin');
    ctx.set({ 'Access-Control-Allow-Origin': origin, 'Access-Control-Expose-Headers': '*' });
    if (ctx.method !== 'OPTIONS') return next();
    // A browser asks this first, and without a token.
    ctx.status = 204;
    return ctx.set(PREFLIGHT);
  };
}
