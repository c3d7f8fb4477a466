import type Router from '@koa/router';
import { jsonLine, recordOf } from '../api/backup.ts';
import type { PageRequest, Result } from '../api/execute.ts';
import { quote } from '../api/quote.ts';
import { COUNTERS_PER_READ, MAX_NAME_BYTES } from '../limits.ts';
import { type Answer, respond, unavailableAnswer } from './answer.ts';
import { demand } from './authenticator.ts';
import type { RouteOptions } from './counter-routes.ts';
import { badRequest } from './errors.ts';
import { RoundRobin } from './round-robin.ts';
import { pageLimit, targetOf } from './target.ts';

function parsePage(query: string): PageRequest {
  const parameters = new URLSearchParams(query);
  const after = parameters.get('after') ?? '';
  if (Buffer.byteLength(after) > MAX_NAME_BYTES)
    throw badRequest(`after must be a counter name of at most ${MAX_NAME_BYTES} bytes`);
  const limit = pageLimit(parameters, COUNTERS_PER_READ);
  const consistency = parameters.get('consistency') ?? 'linearizable';
  if (consistency !== 'linearizable' && consistency !== 'local')
    throw badRequest(`consistency must be linearizable or local; got ${quote(consistency)}`);
  return { type: 'page', after: after === '' ? null : after, limit, isLocal: consistency === 'local' };
}

/** One line per counter. The final line holds the next cursor, which also lets clients detect truncation. */
function pageAnswer(result: Result<'page'>, isLocal: boolean): Answer {
  if (result.type === 'unavailable') return unavailableAnswer(result, {});
  const { values, next, size, unresponsive } = result;
  const counters = values.map(([name, value]) => recordOf(name, value));
  return {
    status: 200,
    headers: {
      'Counter-Consistency': isLocal ? 'local' : 'linearizable',
      ...(unresponsive.length > 0 ? { 'Counter-Unreachable': unresponsive.join(', ') } : {}),
    },
    text: [...counters, { next, size }].map(jsonLine).join(''),
    json: { counters, next, size },
  };
}

export function mountExport(router: Router, { api, authenticator }: RouteOptions): void {
  const turns = new RoundRobin();
  router.get('/export', async (ctx) => {
    const request = parsePage(targetOf(ctx.url).query);
    const client = authenticator.clientFrom(ctx.req);
    demand(client, 'read', '');
    // Only local exports need to take turns. Linearizable pages are read in the background.
    if (request.isLocal) await turns.next(ctx.req.socket);
    const result = await new Promise<Result<'page'>>((resolve) => client.limit(api)(request, resolve));
    respond(ctx, pageAnswer(result, request.isLocal));
  });
}
