/** `quorate usage`: shows one counter's periods, or writes a report for a prefix. */

import type { periodJson } from '../http/routes/usage.ts';
import { download, writeOutput } from './export.ts';
import { failOver } from './failover.ts';
import { table } from './output.ts';
import { requestOk, UnavailableError } from './request.ts';
import type { Targets } from './targets.ts';

const PARAMETERS = ['prefix', 'unit', 'at', 'ended', 'format'] as const;

export interface UsageOptions extends Partial<Record<(typeof PARAMETERS)[number], string>> {
  readonly node: Targets;
  readonly output?: string;
  readonly json?: true;
}

export async function usage(name: string | undefined, options: UsageOptions): Promise<void> {
  if (name === undefined) return report(options);
  const misplaced = [...PARAMETERS, 'output' as const].find((option) => options[option] !== undefined);
  if (misplaced !== undefined)
    throw new Error(`--${misplaced} is for a report, so use --prefix instead of a counter's name`);
  const { node, json } = options;
  const path = `/counter/${encodeURIComponent(name)}/usage`;
  const { body } = await failOver(node, (one, signal) =>
    requestOk(one, path, { accept: 'application/json', signal }),
  );
  const found: { plan: string | null; periods: ReturnType<typeof periodJson>[] } = JSON.parse(body);
  if (json) return console.log(JSON.stringify(found));
  if (found.plan !== null) console.log(`Plan: ${found.plan}`);
  const rows = found.periods.map(({ unit, zone, start, end, used, held, open, final }) => {
    const status = open ? 'open' : final ? 'final' : 'closed';
    return [unit, zone, start, end, used, held, status];
  });
  const header = ['UNIT', 'ZONE', 'START', 'END', 'USED', 'HELD', 'STATUS'];
  console.log(rows.length === 0 ? 'No usage in any calendar period.' : table([header, ...rows]).trimEnd());
}

async function report(options: UsageOptions): Promise<void> {
  const { output, json } = options;
  const query = new URLSearchParams({ format: json ? 'ndjson' : 'csv' });
  for (const name of PARAMETERS) if (options[name] !== undefined) query.set(name, options[name]);
  await download(options, { what: 'report', path: `/usage?${query}` }, (body, node, headers) => {
    // Reports have no checksum, so check the content type to detect a proxy's sign-in page.
    if (!/csv|ndjson/.test(headers['content-type'] ?? ''))
      throw new UnavailableError(`${node} did not return a report; is it a Quorate node?`);
    return writeOutput(wholeRows(body), output);
  });
}

async function* wholeRows(body: AsyncIterable<Buffer | string>): AsyncGenerator<Buffer | string> {
  let last: Buffer | string = '\n';
  for await (last of body) yield last;
  if (!String(last).endsWith('\n'))
    throw Object.assign(new Error('it ended in the middle of a row'), { code: 'truncated' });
}
