/** `quorate usage`: shows one counter's periods, or writes a report for a prefix. */

import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import table from 'text-table';
import { pathOf } from '../../../clients/js/src/arguments.ts';
import { parseObject } from '../../../clients/js/src/reply.ts';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { MAX_BACKUP_LINE_BYTES } from '../../base/limits.ts';
import { download, writeOutput } from './export.ts';
import { failOver } from './failover.ts';
import { ProgressLine } from './output.ts';
import { requestOk, streamFrom, UnavailableError } from './request.ts';
import type { Target, Targets } from './targets.ts';

const PARAMETERS = ['prefix', 'unit', 'at', 'ended', 'order', 'limit', 'format'] as const;

export interface UsageOptions extends Partial<Record<(typeof PARAMETERS)[number], string | number>> {
  readonly node: Targets;
  readonly output?: string;
  readonly json?: true;
  readonly clock?: Clock;
}

export async function usage(name: string | undefined, options: UsageOptions): Promise<void> {
  if (name === undefined) return report(options);
  const misplaced = ([...PARAMETERS, 'output'] as const).find((option) => options[option] !== undefined);
  if (misplaced !== undefined)
    throw new Error(`--${misplaced} is for a report, so use --prefix instead of a counter's name`);
  const { node, json, clock = SYSTEM_CLOCK } = options;
  const path = `${pathOf(name)}/usage`;
  const { body } = await failOver(
    node,
    (one, signal) => requestOk(one, path, { accept: 'application/json', signal, clock }),
    clock,
  );
  const found: { plan: string | null; periods: Record<string, unknown>[] } = JSON.parse(body);
  if (json) return console.log(JSON.stringify(found));
  if (found.plan !== null) console.log(`Plan: ${found.plan}`);
  // The columns are the node's, which may be of another version.
  const rows = found.periods.map(({ open, final, ...columns }) => ({
    ...columns,
    status: open ? 'open' : final ? 'final' : 'closed',
  }));
  if (rows[0] === undefined) return console.log('No usage in any calendar period.');
  const header = Object.keys(rows[0]).map((column) => column.toUpperCase());
  console.log(
    table([header, ...rows.map((row) => Object.values(row).map((cell) => `${cell ?? '–'}`))]).trimEnd(),
  );
}

async function report(options: UsageOptions): Promise<void> {
  const { output, json, clock = SYSTEM_CLOCK } = options;
  const query = new URLSearchParams({ format: json ? 'ndjson' : 'csv' });
  for (const name of PARAMETERS) if (options[name] !== undefined) query.set(name, `${options[name]}`);
  const open = (node: Target, signal?: AbortSignal) => streamFrom(node, `/usage?${query}&trailer`, signal);
  await download(options, { what: 'report', open }, (body, node, headers) => {
    // Don't print a proxy's sign-in page.
    if (!/csv|ndjson/.test(headers['content-type'] ?? ''))
      throw new UnavailableError(`${node} did not return a report; is it a Quorate node?`);
    const warning = headers['counter-warning'];
    if (warning !== undefined) console.error(`Warning: ${warning}.`);
    return writeOutput(
      options.order === undefined ? verified(body) : withProgress(verified(body), clock),
      output,
    );
  });
}

/** The rows of a ranking come only at the end, and the node doesn't know beforehand how many counters it has to read. */
async function* withProgress(body: AsyncIterable<Buffer>, clock: Clock): AsyncGenerator<Buffer> {
  const [progress, start] = [new ProgressLine(clock), clock.monotonic()];
  const show = () =>
    progress.count(`Ranking the usage, for ${Math.round((clock.monotonic() - start) / 1_000)} s so far`);
  const timer = clock.setInterval(show, 1_000);
  yield await buffer(body).finally(() => {
    clock.clear(timer);
    progress.end();
  });
}

/** Passes a report through, except for its last line. Throws unless that is the trailer of the rest. */
async function* verified(body: AsyncIterable<Buffer | string>): AsyncGenerator<Buffer> {
  const hash = createHash('sha256');
  let last = Buffer.alloc(0);
  for await (const chunk of body) {
    const bytes = Buffer.concat([last, Buffer.from(chunk)]);
    const lines = bytes.subarray(0, bytes.subarray(0, -1).lastIndexOf('\n') + 1);
    last = bytes.subarray(lines.length);
    if (last.length > MAX_BACKUP_LINE_BYTES) break;
    hash.update(lines);
    yield lines;
  }
  if (parseObject(last.toString()).sha256 !== hash.digest('hex'))
    throw Object.assign(new Error('its trailer is missing or does not match'), { code: 'truncated' });
}
