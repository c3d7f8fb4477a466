/** `quorate usage`: shows one counter's periods, or writes a report for a prefix. */
import type { Address } from '../cluster/configuration.ts';
import type { periodJson } from '../http/routes/usage.ts';
import { explain } from '../observe/explain.ts';
import { writeOutput } from './export.ts';
import { table } from './output.ts';
import { expectOk, requestNode, streamFrom, UnavailableError } from './request.ts';

const PARAMETERS = ['prefix', 'unit', 'at', 'ended', 'format'] as const;

export interface UsageOptions extends Partial<Record<(typeof PARAMETERS)[number], string>> {
  readonly node: Address;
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
  const { body } = expectOk(node, await requestNode(node, path, undefined, 'application/json'));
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
  const { node, output, json } = options;
  const query = new URLSearchParams({ format: json ? 'ndjson' : 'csv' });
  for (const name of PARAMETERS) if (options[name] !== undefined) query.set(name, options[name]);
  const response = await streamFrom(node, `/usage?${query}`);
  async function* body() {
    try {
      yield* response.body;
    } catch (error) {
      throw new UnavailableError(`the report from ${node} is incomplete: ${explain(error)}`);
    }
  }
  await writeOutput(body(), output).finally(() => response.body.destroy());
}
