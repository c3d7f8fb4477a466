/** The example's billing job, as each version ships it. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { NodeProcess } from '../../spec/cluster/processes.ts';
import type { Code } from '../load/code.ts';

export interface Job {
  readonly code: Code;
  /** The path of its SQLite database, which remembers what is billed. */
  readonly database: string;
  readonly prefix: string;
  readonly until: string;
}

/** Returns the new invoices, with the columns that every version prints: name, plan, start, end, used and amount. */
export async function bill(nodes: readonly NodeProcess[], { code, database, prefix, until }: Job) {
  const script = join(code.checkout, 'examples/python/bill.py');
  const { stdout } = await promisify(execFile)(
    'python3',
    ['-B', script, database, prefix, '--until', until, '--price', 'free=0.01', 'pro=0.03'],
    { env: { ...process.env, QUORATE_NODES: nodes.map(({ url }) => url).join() }, maxBuffer: Infinity },
  );
  return stdout.split('\n').flatMap((line) => (line === '' ? [] : [line.split(',').slice(0, 6)]));
}
