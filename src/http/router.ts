/** Looks up the requests of node:http in the route table, and explains why one has no route. */

import type { IncomingMessage } from 'node:http';
import { quote } from '../observe/quote.ts';
import { HttpProblem } from './errors.ts';
import type { HttpResponse } from './response.ts';
import { PLACEHOLDER, patternOf, type RawRequest, type Route } from './route.ts';
import { ROUTES } from './routes/table.ts';
import { isCounterPath, splitTarget } from './target.ts';

/** An empty ID, or an empty name from a gateway, gets a 400 that says so. */
const PATTERNS = ROUTES.map((route) => {
  const { path, isForwarded } = route;
  const source = isForwarded ? patternOf(path, '[^/]*') : `${patternOf(path, '[^/]+', '[^/]*')}$`;
  return { route, pattern: new RegExp(`^${source}`) };
});

/** Routes on the raw path, because after decoding, `%2F` would look like `/`. Null if there is no route. */
export function matchOf({
  url = '',
  method,
  headers,
}: IncomingMessage): Pick<RawRequest, 'route' | 'segments'> | null {
  const { path } = splitTarget(url);
  const wanted = method === 'HEAD' ? 'GET' : method;
  for (const { route, pattern } of PATTERNS) {
    if (route.method !== wanted && !route.isForwarded) continue;
    if (route.accepts !== undefined && !headers.accept?.includes(route.accepts)) continue;
    const match = pattern.exec(path);
    if (match !== null) return { route, segments: match.slice(1) };
  }
  return null;
}

/** The routes of a path, with any method. */
export function routesAt(path: string): Route[] {
  return PATTERNS.flatMap(({ route, pattern }) =>
    route.accepts === undefined && pattern.test(path) ? [route] : [],
  );
}

const LISTED = ROUTES.filter(({ docs }) => docs !== 'unlisted');

const AVAILABLE = LISTED.map(({ method, path, summary }) => {
  const request = `${method} ${path.replace(PLACEHOLDER, (_, word: string) => word.toUpperCase())}`;
  return `  ${request.padEnd(37)} ${summary}`;
}).join('\n');

/** The paths of a counter, the most specific first, as they look if their placeholders have slashes. */
const WITH_SLASHES = LISTED.filter(({ path }) => isCounterPath(path))
  .map(({ path }) => ({ template: path, pattern: new RegExp(`^${patternOf(path, '|.*?[^/]', '.+?')}$`) }))
  .sort((one, other) => other.template.length - one.template.length);

function notFound(path: string): HttpProblem {
  const what = `no such path: ${quote(path)}`;
  const similar = WITH_SLASHES.find(({ pattern }) => pattern.test(path));
  const segments = similar?.pattern.exec(path)?.slice(1) ?? [];
  if (similar === undefined || !segments[0]) {
    // The list suits a terminal. In JSON it would be one long line in the client's log.
    const members = { detail: `${what}; see /docs for the available routes` };
    return new HttpProblem('not-found', `${what}\nAvailable routes:\n${AVAILABLE}`, { members });
  }
  const id = similar.template.includes('/credits/') ? "the grant's ID" : "the hold's ID";
  const part = segments[0].includes('/') ? "the counter's name" : id;
  // The suggestion is not truncated, so that it can be copied. `escape` encodes one character per byte.
  const fixed = similar.template.replace(PLACEHOLDER, () =>
    (segments.shift() ?? '').replaceAll('/', '%2F').replace(/[^!#-~]/g, escape),
  );
  return new HttpProblem('not-found', `${what}; if ${part} contains "/", encode it as %2F: "${fixed}"`);
}

/** Returns the response to OPTIONS, or throws a 404 or a 405. `others` are the path's methods outside the table. */
export function unrouted(method: string, path: string, others: readonly string[]): HttpResponse {
  const own = routesAt(path).flatMap((route) => (route.method === 'GET' ? ['HEAD', 'GET'] : [route.method]));
  const methods = [...new Set([...own, ...others])];
  if (methods.length === 0) throw notFound(path);
  const allow = methods.join(', ');
  const headers = { Allow: allow };
  if (method === 'OPTIONS') return { status: 200, headers, text: `${allow}\n`, json: { allow: methods } };
  throw new HttpProblem('method-not-allowed', `${method} is not allowed on this path, only ${allow}`, {
    headers,
  });
}
