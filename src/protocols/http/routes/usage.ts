/** Reports usage by calendar period, for one counter or for a prefix. Times are Unix times in milliseconds. */

import { createHash } from 'node:crypto';
import type { Context } from 'koa';
import {
  BYTES_PER_PAGE,
  EXPORTED_PER_TURN,
  FINAL_AFTER_MS,
  MIN_PIECE_LENGTH,
  REPORT_SLOTS,
} from '../../../base/limits.ts';
import { NOTHING_CLOSED } from '../../../consensus/index.ts';
import { type UsagePeriod, usageOf } from '../../../counter/limits/usage.ts';
import type { OpenReport, Read, Request, Result } from '../../../service/api/execute.ts';
import { accountRead } from '../../../service/api/policies.ts';
import { NO_TIME, unavailable } from '../../../service/api/reasons.ts';
import { jsonLine } from '../../../service/backup/records.ts';
import { HttpProblem } from '../errors.ts';
import { usageDocs } from '../openapi/usage.ts';
import { choice, flag } from '../query.ts';
import { type HttpResponse, jsonResponse, MAX_ACCEPT } from '../response.ts';
import { type App, type Call, perApp, type Route } from '../route.ts';
import { COLUMNS, periodJson } from '../usage-columns.ts';
import { checkSelection, PREFIX } from './lists.ts';
import { inSlot, snapshotTurns, streamSnapshot } from './snapshots.ts';
import { AT, ENDED, Selection, UNIT } from './usage-range.ts';
import { RANKING_PARAMETERS, usageRankingOf } from './usage-ranking.ts';
import { failureResponse, unavailableResponse } from './values.ts';

const FORMAT = choice(
  'format',
  ['csv', 'ndjson'],
  'The default is `ndjson`, or `csv` if `Accept` prefers `text/csv`.',
);

const TRAILER = flag(
  'trailer',
  'Ends the report with the line `{"rows":N,"sha256":"…"}`, in either format. A response without it was truncated.',
);

export const usageRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/counter/{name}/usage',
    summary: "Get a counter's usage in its open and closed periods",
    permission: 'read',
    form: 'json',
    docs: usageDocs.usage,
    handle: serveUsage,
  },
  {
    method: 'GET',
    path: '/usage',
    summary: 'Stream the usage of all counters under a prefix',
    permission: 'read',
    scope: PREFIX,
    parameters: [PREFIX, UNIT, AT, ENDED, FORMAT, TRAILER, ...RANKING_PARAMETERS],
    docs: usageDocs.report,
    handle: inSlot('concurrent reports', REPORT_SLOTS, serveReport),
  },
];

function run<R extends Request>({ app, client }: Call, request: R): Promise<Result<R['type']>> {
  return new Promise((resolve) => client.limit(app)(request, resolve));
}

/** Remembers when this node last finalized, so that only the first read after the end of a period has to. */
class Finality {
  /** A linearizable read that starts now includes all writes up to this time that will ever count. */
  closed = NOTHING_CLOSED;
  #running: Promise<void> | null = null;

  /** Leaves `closed` as it is if the cluster can't finalize. */
  advance({ execute, service }: App): Promise<void> {
    const time = service.now - FINAL_AFTER_MS;
    if (!service.clockStatus().isSynchronized) return Promise.resolve();
    this.#running ??= new Promise<Result<'finalize'>>((done) =>
      execute({ type: 'finalize', time }, done),
    ).then((result) => {
      this.#running = null;
      if (result.type === 'finalized') this.closed = { era: result.era, time };
    });
    return this.#running;
  }
}

const finalityOf = perApp(() => new Finality());

type UsageRead =
  (Read & { readonly periods: readonly UsagePeriod[] }) | Exclude<Result<'linearizable read'>, Read>;

/** A linearizable read, with the counter's periods. One is final only if no write in flight can still change it. */
async function readUsage(call: Call, mayFinalize = true): Promise<UsageRead> {
  const finality = finalityOf(call.app);
  // The clocks were set back, so there may be new writes with earlier times.
  if (finality.closed.time > call.app.service.now) finality.closed = NOTHING_CLOSED;
  const { closed } = finality;
  const read = await run(call, { ...accountRead(call.name, call.app.service), withHistory: true });
  if (read.type !== 'read') return read;
  const { state } = read;
  const periods = usageOf(state, read.time, closed);
  const isDue = usageOf(state, read.time).some(({ isFinal }, at) => isFinal !== periods[at]?.isFinal);
  if (!isDue || !mayFinalize) return { ...read, periods };
  await finality.advance(call.app);
  return readUsage(call, false);
}

async function serveUsage(call: Call): Promise<HttpResponse> {
  const { app, name } = call;
  const read = await readUsage(call);
  if (read.type !== 'read') return failureResponse(app.service.self, read);
  const [policy, { assignment }] = [app.service.policies?.match(name) ?? null, read.state];
  const periods = read.periods.map((period) => periodJson(period));
  return jsonResponse({ name, plan: policy?.planName(assignment, read.time) ?? null, periods });
}

/**
 * A field of RFC 4180. End users can choose names, so one that a spreadsheet would run as a formula gets an apostrophe
 * (OWASP, "CSV Injection"). So does one that starts with an apostrophe, which keeps distinct names distinct.
 */
function csvField(value: unknown): string {
  const text = `${value ?? ''}`;
  const inert = /^[\s=+\-@']/.test(text) ? `'${text}` : text;
  return /[",;\t\r\n]/.test(inert) ? `"${inert.replaceAll('"', '""')}"` : inert;
}

const INTEGER = /^-?[0-9]+$/;

/** A negative amount is not a formula, and must stay a number. */
function csvLine(row: Readonly<Record<string, unknown>>): string {
  let line = csvField(row.name);
  for (const { name } of COLUMNS) {
    const value = row[name];
    line += `,${typeof value === 'string' && INTEGER.test(value) ? value : csvField(value)}`;
  }
  return `${line}\n`;
}

/**
 * DuckDB 2.0 ignores all quotes in a file unless its first rows have some, and would misread a later name such as `a;b`.
 */
const QUOTED_COLUMN = 'over';

const FORMATS = {
  ndjson: { type: 'application/x-ndjson', header: '', line: jsonLine },
  csv: {
    type: 'text/csv; charset=utf-8',
    header: `name,${COLUMNS.map(({ name }) => (name === QUOTED_COLUMN ? `"${name}"` : name)).join(',')}\n`,
    line: csvLine,
  },
};

function preferredFormat(ctx: Context): keyof typeof FORMATS {
  if (ctx.get('Accept').length > MAX_ACCEPT) return 'ndjson';
  return ctx.accepts(FORMATS.ndjson.type, FORMATS.csv.type) === FORMATS.csv.type ? 'csv' : 'ndjson';
}

/** Reads the snapshot once before the response starts, because a report that lacks rows must not have the status 200. */
async function verdictOn({ app }: Call, ctx: Context, selection: Selection, report: OpenReport) {
  try {
    let work = 0;
    for (const [, state] of report.counters) {
      work += 1 + selection.inspect(state);
      if (selection.isDecided) break;
      if (work < EXPORTED_PER_TURN) continue;
      work = 0;
      await snapshotTurns(app).next();
      if (ctx.res.destroyed) return null;
    }
    return selection.verdict();
  } catch (error) {
    report.close();
    if (error instanceof HttpProblem) throw error;
    // Another node may be able to read what this one can't.
    ctx.app.emit('error', error as Error);
    throw new HttpProblem('unavailable', 'this node could not read its usage history');
  }
}

async function serveReport(call: Call, ctx: Context): Promise<HttpResponse | null> {
  const { app, client, args } = call;
  checkSelection(call);
  const [prefix, format] = [args.get(PREFIX) ?? '', FORMATS[args.get(FORMAT) ?? preferredFormat(ctx)]];
  const ranking = usageRankingOf(args);
  await snapshotTurns(app).next(ctx.req.socket);
  await app.service.awaitClock();
  // The snapshot is final only up to a time from before it began.
  const { now } = app.service;
  if (!app.service.clockStatus().isSynchronized) return unavailableResponse(unavailable(NO_TIME), {});
  const selection = new Selection(args, prefix, app.service.policies, now);
  const time = now - FINAL_AFTER_MS;
  const report = await run(call, { type: 'report', time, prefix, all: args.has(ENDED) });
  if (report.type === 'unavailable') return unavailableResponse(report, {});
  const warning = await verdictOn(call, ctx, selection, report);
  async function* pieces({ counters, era }: OpenReport) {
    const hash = args.has(TRAILER) ? createHash('sha256') : null;
    let [piece, work, rows] = [format.header, 0, 0];
    const write = (name: string, period: UsagePeriod) => {
      piece += format.line(periodJson(period, { name }));
      rows += 1;
    };
    for (const [name, state] of counters) {
      const periods = usageOf(state, now, { era, time }).filter(selection.includes);
      if (ranking === null) for (const period of periods) write(name, period);
      else ranking.add(name, periods);
      work += Math.max(1, periods.length);
      if (work < EXPORTED_PER_TURN && piece.length < BYTES_PER_PAGE) continue;
      work = 0;
      if (piece.length >= MIN_PIECE_LENGTH) {
        hash?.update(piece);
        yield piece;
        piece = '';
      }
      await snapshotTurns(app).next();
      // A token can be revoked while its report is running.
      if (!client.may('read', prefix)) ctx.res.destroy();
    }
    for (const { name, period } of ranking?.rows() ?? []) write(name, period);
    // No name can imitate the trailer: NDJSON escapes its newlines, and CSV doubles its quotes.
    yield hash === null ? piece : piece + jsonLine({ rows, sha256: hash.update(piece).digest('hex') });
  }
  await streamSnapshot(ctx, app.service.clock, report, pieces(report), {
    'Content-Type': format.type,
    'Counter-Consistency': 'linearizable',
    ...(warning !== null && { 'Counter-Warning': warning }),
  });
  return null;
}
