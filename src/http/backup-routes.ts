/** Exports a backup, and imports its records. */
import { pipeline } from 'node:stream/promises';
import type Router from '@koa/router';
import type { Context } from 'koa';
import * as z from 'zod';
import {
  arrayOfAtMost,
  CounterRecord,
  describeIssue,
  EntryRecord,
  jsonLine,
  Time,
  versionFor,
} from '../api/backup.ts';
import { writeBackup } from '../api/backup-file.ts';
import type { Export, Result } from '../api/execute.ts';
import { quote } from '../api/quote.ts';
import { type Restored, restoreCounter, restoreEntry } from '../api/restore.ts';
import type { Api, NodeService } from '../api/service.ts';
import { VERSION_NAMES } from '../counter/version.ts';
import {
  COUNTERS_PER_IMPORT,
  MAX_CLOCK_SKEW_MS,
  MAX_IMPORT_BODY,
  MAX_SNAPSHOT_AGE_MS,
  MAX_WINDOW_MS,
} from '../limits.ts';
import { type Answer, problem, respond, unavailableAnswer } from './answer.ts';
import { demand } from './authenticator.ts';
import { readBody, textOf } from './body.ts';
import { parseBody } from './config-routes.ts';
import type { RouteOptions } from './counter-routes.ts';
import { badRequest } from './errors.ts';
import { RoundRobin } from './round-robin.ts';
import { targetOf } from './target.ts';

const Import = z
  .strictObject({
    counters: arrayOfAtMost(COUNTERS_PER_IMPORT, CounterRecord).optional(),
    entries: arrayOfAtMost(COUNTERS_PER_IMPORT, EntryRecord).optional(),
    horizon: Time.optional(),
    clusterVersion: z.enum(VERSION_NAMES).optional(),
    overwrite: z.boolean().default(false),
  })
  .refine(
    ({ counters, entries, horizon }) => (counters ?? entries ?? horizon) !== undefined,
    'counters, entries or horizon is required',
  );
type Import = z.infer<typeof Import>;

const EXPECTED = 'expected a JSON object like {"counters": [{"name": "apples", "value": "5"}]}';

/** A `value` field that is an integer. It can't match inside a string, where the quotes would be escaped. */
const NUMERIC_VALUE = /([{,]\s*"value"\s*:\s*)(-?(?:0|[1-9][0-9]*))(?=\s*[,}])/g;

function parseImport(body: Buffer, service: NodeService): Import {
  // JSON.parse would round a value above 2^53, and a reviver would run for every element of a large body.
  const text = textOf(body, EXPECTED).replace(NUMERIC_VALUE, '$1"$2"');
  const { data: request, error } = Import.safeParse(parseBody(text, EXPECTED));
  if (request === undefined) throw badRequest(`${describeIssue(error)}; ${EXPECTED}; nothing was changed`);
  const { counters = [], entries = [] } = request;
  rejectDuplicates(
    'counters',
    'name',
    counters.map(({ name }) => name),
  );
  rejectDuplicates(
    'entries',
    'id',
    entries.map(({ name, id }) => `${id} of ${name}`),
  );
  checkHorizon(request, service);
  return request;
}

function rejectDuplicates(list: string, field: string, keys: readonly string[]): void {
  const seen = new Set<string>();
  for (const [at, key] of keys.entries()) {
    if (seen.has(key))
      throw badRequest(`${list}.${at}.${field}: ${quote(key)} is a duplicate; nothing was changed`);
    seen.add(key);
  }
}

/** A horizon never decreases, and one in the future makes the keys that the cluster already has expire early. */
function checkHorizon({ horizon = 0, overwrite }: Import, service: NodeService): void {
  if (horizon <= service.keyTime + 2 * MAX_CLOCK_SKEW_MS) return;
  if (horizon > service.now + MAX_WINDOW_MS)
    throw badRequest("horizon: it is more than ten years ahead of the cluster's time; nothing was changed");
  if (overwrite || service.stats().keys.stored === 0) return;
  throw badRequest(
    "horizon: it is ahead of the cluster's time, so the cluster would forget its own idempotency keys and holds " +
      'early; check the clocks, or restore with overwrite; nothing was changed',
  );
}

/** Null if every node can store the request's records. */
function versionProblem(
  { counters = [], entries = [], clusterVersion = '1.0' }: Import,
  service: NodeService,
): Answer | null {
  const needed = Math.max(
    VERSION_NAMES.indexOf(clusterVersion),
    ...[...counters, ...entries].map(versionFor),
  );
  if (needed <= service.clusterVersion) return null;
  const detail =
    `the backup needs cluster version ${VERSION_NAMES[needed]}, but the cluster is at ` +
    `${VERSION_NAMES[service.clusterVersion]} until all of its nodes are upgraded; nothing was changed`;
  return problem('unavailable', detail, { 'Retry-After': '1' });
}

async function importRecords(api: Api, { counters, entries, horizon, overwrite }: Import): Promise<Answer> {
  const stored =
    horizon === undefined
      ? null
      : await new Promise<Result<'horizon'>>((done) => api.execute({ type: 'horizon', horizon }, done));
  if (stored?.type === 'unavailable') return unavailableAnswer(stored, {});
  const [ofCounters, ofEntries] = await Promise.all([
    Promise.all((counters ?? []).map((record) => restoreCounter(api, record, overwrite))),
    Promise.all((entries ?? []).map((record) => restoreEntry(api, record, overwrite))),
  ]);
  const lists = {
    ...(counters && { counters: ofCounters.map(withoutReason) }),
    ...(entries && { entries: ofEntries.map(withoutReason) }),
  };
  const results = [...ofCounters, ...ofEntries];
  const writes = stored === null ? [] : [{ clientWrites: stored.clientWrites }];
  const text = [...results, ...writes].map(jsonLine).join('');
  return failureOf(results, lists) ?? { status: 200, headers: {}, text, json: { ...lists, ...writes[0] } };
}

function withoutReason({ reason: _, isDiskFull: __, ...result }: Restored) {
  return result;
}

/** Null if every record is settled. An error still has the result of each, so that a client can retry the rest. */
function failureOf(results: readonly Restored[], lists: Record<string, unknown>): Answer | null {
  const failed = results.filter(({ outcome }) => outcome === 'unavailable' || outcome === 'unknown');
  if (failed.length === 0) return null;
  const reason =
    failed.find((result) => result.reason !== undefined)?.reason ?? 'timed out waiting for a majority';
  const code = failed.every(({ isDiskFull }) => isDiskFull) ? 'disk-full' : 'unavailable';
  if (!results.some(({ outcome }) => ['created', 'overwritten', 'unknown'].includes(outcome)))
    return problem(code, reason, { 'Retry-After': '1' }, lists);
  const detail = `${failed.length} of ${results.length} records may not have been restored, so retry the request: ${reason}`;
  return problem('outcome-unknown', detail, {}, lists);
}

function parseConsistency(query: string): 'linearizable' | 'local' {
  const parameters = new URLSearchParams(query);
  const unknown = parameters.keys().find((name) => name !== 'consistency');
  if (unknown !== undefined) throw badRequest(`unknown parameter ${quote(unknown)}; expected consistency`);
  const consistency = parameters.get('consistency') ?? 'linearizable';
  if (consistency === 'linearizable' || consistency === 'local') return consistency;
  throw badRequest(`consistency must be linearizable or local; got ${quote(consistency)}`);
}

/** An error after the headers aborts the connection, so the client gets no trailer. */
async function streamBackup(ctx: Context, backup: Export, file: AsyncIterable<string>, consistency: string) {
  const { res: response } = ctx;
  const { unresponsive } = backup;
  ctx.respond = false;
  response.writeHead(200, {
    'Content-Type': 'application/x-ndjson',
    'Cache-Control': 'no-store',
    'Counter-Consistency': consistency,
    ...(unresponsive.length > 0 && { 'Counter-Unreachable': unresponsive.join(', ') }),
  });
  if (ctx.method === 'HEAD' || response.destroyed) return void response.end();
  const deadline = setTimeout(() => response.destroy(), MAX_SNAPSHOT_AGE_MS);
  await pipeline(file, response)
    .catch((error: unknown) => ctx.app.emit('error', error))
    .finally(() => clearTimeout(deadline));
}

export function mountBackups(router: Router, { api, authenticator, bodyTimeoutMs }: RouteOptions): void {
  const [exportTurns, importTurns] = [new RoundRobin(), new RoundRobin()];
  router.get('/export', async (ctx) => {
    const consistency = parseConsistency(targetOf(ctx.url).query);
    const client = authenticator.clientFrom(ctx.req);
    demand(client, 'read', '');
    await exportTurns.next(ctx.req.socket);
    const request = { type: 'export', isLocal: consistency === 'local' } as const;
    const result = await new Promise<Result<'export'>>((resolve) => client.limit(api)(request, resolve));
    if (result.type === 'unavailable') return respond(ctx, unavailableAnswer(result, {}));
    const nextTurn = async () => {
      await exportTurns.next();
      // A token can be revoked while its export is running.
      if (!client.may('read', '')) ctx.res.destroy();
    };
    const file = writeBackup({ consistency, source: api.service.self ?? 'unconfigured' }, result, nextTurn);
    await streamBackup(ctx, result, file, consistency).finally(() => result.close());
  });
  // `admit` restricts this route to admin tokens, which may overwrite any counter.
  router.post('/import', async (ctx) => {
    const body = await readBody(ctx, MAX_IMPORT_BODY, bodyTimeoutMs);
    await importTurns.next(ctx.req.socket);
    const request = parseImport(body, api.service);
    const own = { ...api, execute: authenticator.clientFrom(ctx.req).limit(api) };
    respond(ctx, versionProblem(request, api.service) ?? (await importRecords(own, request)));
  });
}
