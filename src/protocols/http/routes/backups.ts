/** Exports a backup, and imports its records. */

import type { Context } from 'koa';
import { compiled } from '../../../base/json.ts';
import {
  COUNTERS_PER_IMPORT,
  EXPORT_SLOTS,
  MAX_CLOCK_SKEW_MS,
  MAX_IMPORT_BODY,
  MAX_WINDOW_MS,
} from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { RESTORING } from '../../../consensus/index.ts';
import { tokenOf } from '../../../service/api/audit.ts';
import type { Result } from '../../../service/api/execute.ts';
import { OVERLOADED, unavailable } from '../../../service/api/reasons.ts';
import type { Api, NodeService } from '../../../service/api/service.ts';
import { writeBackup } from '../../../service/backup/file.ts';
import { inGroups, restoreCounters } from '../../../service/backup/live-import.ts';
import { describeIssue, jsonLine } from '../../../service/backup/records.ts';
import { type Restored, restoreEntry } from '../../../service/backup/restore.ts';
import { undoErase } from '../../../service/backup/undo-erase.ts';
import { authorizeAdmin } from '../authorization.ts';
import { Import } from '../bodies/import.ts';
import { badRequest, invalid } from '../errors.ts';
import { expecting, type JsonFormat, parseObject } from '../json.ts';
import { backupDocs } from '../openapi/backups.ts';
import { choice } from '../query.ts';
import { type HttpResponse, problem } from '../response.ts';
import { type Call, perApp, type Route } from '../route.ts';
import { textOf } from '../wire/body.ts';
import { gated } from './gated.ts';
import { RoundRobin } from './round-robin.ts';
import { inSlot, snapshotTurns, streamSnapshot } from './snapshots.ts';
import { unavailableResponse } from './values.ts';

const CONSISTENCY = choice(
  'consistency',
  ['linearizable', 'local'],
  "Set to `local` to export this node's own copy, which works without a majority.",
);

export const backupRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/export',
    summary: 'Stream a backup of all counters, idempotency keys and holds',
    permission: 'read',
    parameters: [CONSISTENCY],
    docs: backupDocs.exportBackup,
    handle: inSlot('concurrent exports', EXPORT_SLOTS, serveExport),
  },
  {
    method: 'POST',
    path: '/import',
    summary: 'Restore the records of a backup',
    permission: 'admin',
    maxBody: () => MAX_IMPORT_BODY,
    docs: backupDocs.importRecords,
    handle: serveImport,
  },
];

const FORMAT: JsonFormat = {
  example: '{"counters": [{"name": "apples", "value": "5"}]}',
  // Even the densest records have fewer.
  maxTokens: MAX_IMPORT_BODY / 2,
  isExact: (field) => field === 'value',
};
const EXPECTED = expecting(FORMAT.example);
/** It bounds the records in a body that is not parsed yet. */
const SHORTEST_RECORD = '{"name":"a","value":1}';

function parseImport(body: Buffer, service: NodeService): Import {
  const { data: request, error } = compiled(Import).safeParse(
    parseObject('the body', textOf(body, EXPECTED), FORMAT),
  );
  if (request === undefined) throw invalid(`${describeIssue(error)}; ${EXPECTED}`);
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
  // The records of a backup are sorted, and comparing them is much cheaper than hashing them.
  if (keys.every((key, at) => at === 0 || (keys[at - 1] as string) < key)) return;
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
      'early; check the clocks, or import with overwrite; nothing was changed',
  );
}

/** Null if the cluster takes these records now. While it awaits a restore, it takes those of its backup, and never afterward. */
function restoreConflict(service: NodeService, request: Import): HttpResponse | null {
  const { backup, counters, entries } = request;
  const { epoch, restore } = service.configuration();
  if (backup === undefined)
    return restore?.complete === false ? unavailableResponse(unavailable(RESTORING), {}) : null;
  // An unconfigured node may be about to join.
  if (epoch === 0) return unavailableResponse(unavailable(service.readiness().reason), {});
  if (backup !== restore?.backup)
    return problem('config-conflict', 'this cluster was not created from that backup; nothing was changed');
  if (!restore.complete || (counters ?? entries) === undefined) return null;
  return problem('config-conflict', 'the restore has already finished; nothing was changed');
}

async function importRecords(api: Api, request: Import): Promise<HttpResponse> {
  const { counters, entries, horizon, overwrite, times, backup, complete } = request;
  const ifExists = overwrite ? 'overwrite' : backup === undefined ? 'compare' : 'keep';
  const stored =
    horizon === undefined
      ? null
      : await new Promise<Result<'horizon'>>((done) => api.execute({ type: 'horizon', horizon }, done));
  if (stored?.type === 'unavailable') return unavailableResponse(stored, {});
  if ((counters ?? entries) !== undefined) await api.service.awaitClock();
  // One list at a time, because both together exceed a token's share of a small node.
  const ofCounters = await restoreCounters(api, counters ?? [], { ifExists, times });
  const ofEntries = await (request.undoErase
    ? inGroups(entries ?? [], (record) => undoErase(api, record))
    : Promise.all((entries ?? []).map((record) => restoreEntry(api, record, overwrite))));
  const lists = {
    ...(counters && { counters: ofCounters.map(withoutReason) }),
    ...(entries && { entries: ofEntries.map(withoutReason) }),
  };
  const results = [...ofCounters, ...ofEntries];
  const failure = failureOf(results, lists);
  if (failure !== null) return failure;
  const unstored = complete ? await api.service.completeRestore() : null;
  if (unstored !== null) return unavailableResponse(unstored, {});
  return {
    status: 200,
    headers: {},
    json: lists,
    get text() {
      return results.map(jsonLine).join('');
    },
  };
}

function withoutReason({ reason: _, isDiskFull: __, ...result }: Restored) {
  return result;
}

/** Null if every record is settled. An error still has the result of each, so that a client can retry the rest. */
function failureOf(results: readonly Restored[], lists: Record<string, unknown>): HttpResponse | null {
  const failed = results.filter(({ outcome }) => outcome === 'unavailable' || outcome === 'unknown');
  if (failed.length === 0) return null;
  const reason =
    failed.find((result) => result.reason !== undefined)?.reason ?? 'timed out waiting for a majority';
  const code = failed.every(({ isDiskFull }) => isDiskFull) ? 'disk-full' : 'unavailable';
  if (!results.some(({ outcome }) => ['created', 'overwritten', 'merged', 'unknown'].includes(outcome)))
    return problem(code, reason, { 'Retry-After': '1' }, lists);
  const detail = `${failed.length} of ${results.length} records may not have been restored, so retry the request: ${reason}`;
  return problem('outcome-unknown', detail, {}, lists);
}

const importTurns = perApp(() => new RoundRobin());

async function serveExport({ app, client, args }: Call, ctx: Context): Promise<HttpResponse | null> {
  const consistency = args.get(CONSISTENCY) ?? 'linearizable';
  await snapshotTurns(app).next(ctx.req.socket);
  const request = { type: 'export', isLocal: consistency === 'local' } as const;
  const result = await new Promise<Result<'export'>>((resolve) => client.limit(app)(request, resolve));
  if (result.type === 'unavailable') return unavailableResponse(result, {});
  const nextTurn = async () => {
    await snapshotTurns(app).next();
    // A token can be revoked while its export is running.
    if (!client.may('read', '')) ctx.res.destroy();
  };
  const { self, clock } = app.service;
  const file = writeBackup({ consistency, source: self ?? 'unconfigured', clock }, result, nextTurn);
  await streamSnapshot(ctx, clock, result, file, {
    'Content-Type': 'application/x-ndjson',
    'Counter-Consistency': consistency,
  });
  return null;
}

function serveImport(call: Call, { req: { socket } }: Context, body: Buffer): Promise<HttpResponse> {
  const { app, client } = call;
  const count = Math.min(COUNTERS_PER_IMPORT, Math.floor(body.length / SHORTEST_RECORD.length));
  // Even a small import is bulk work, so that an overload doesn't shorten an operator's wait.
  return gated(call, socket, 'bulk', count, async (isGranted) => {
    await importTurns(app).next(socket);
    if (!isGranted) return unavailableResponse(OVERLOADED, {});
    // The token may have been revoked during the wait.
    authorizeAdmin(client);
    return runImport(call, body);
  });
}

async function runImport({ app, client }: Call, body: Buffer): Promise<HttpResponse> {
  const { service } = app;
  const request = parseImport(body, service);
  const response =
    restoreConflict(service, request) ??
    (await importRecords({ service, execute: client.limit(app) }, request));
  const { counters = [], entries = [], overwrite } = request;
  app.log('info', 'import requested', {
    token: tokenOf(client),
    counters: counters.length,
    first: counters[0]?.name,
    last: counters.at(-1)?.name,
    entries: entries.length,
    overwrite,
    status: response.status,
  });
  return response;
}
