/** The README's chart: a few workloads of the published run, beside PostgreSQL and Valkey. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseResults } from './line.ts';
import { bars } from './svg.ts';

const SYSTEMS = ['Quorate', 'PostgreSQL', 'Valkey'] as const;

interface Workload {
  readonly title: string;
  readonly detail: string;
  /** The titles of the rows in table/rows.ts. */
  readonly rows: Partial<Record<(typeof SYSTEMS)[number], string>>;
}

const WORKLOADS: readonly Workload[] = [
  {
    title: 'One hot customer',
    detail: 'All callers share one budget',
    rows: { Quorate: 'add, one customer', PostgreSQL: 'add, one customer, PostgreSQL' },
  },
  {
    title: 'One hot customer, across regions',
    detail: 'The same, with 70 ms between servers',
    rows: {
      Quorate: 'add, one customer, 70 ms between servers',
      PostgreSQL: 'add, one customer, 70 ms between servers, PostgreSQL',
    },
  },
  {
    title: 'Many customers',
    detail: '4,000, each with two years of usage history',
    rows: { Quorate: 'add, customers with history', PostgreSQL: 'add, PostgreSQL' },
  },
  {
    title: 'A job that charges two budgets',
    detail: 'It reserves both, and then commits',
    rows: { Quorate: 'withHolds, customers with history', PostgreSQL: 'withHolds, PostgreSQL' },
  },
  {
    title: 'Plain increments',
    detail: '10,000 counters without limits',
    rows: {
      Quorate: '10,000 counters: Quorate',
      PostgreSQL: '10,000 counters: PostgreSQL',
      Valkey: '10,000 counters: Valkey',
    },
  },
  {
    title: 'Plain increments, pipelined',
    detail: 'The same, 16 at a time',
    rows: { Quorate: '10,000 counters: Quorate, pipelined', Valkey: '10,000 counters: Valkey, pipelined' },
  },
];

/** Draws the results in `directory` as SVG. Throws unless they have exactly one measurement of each row. */
export function headlineChart(directory: string): string {
  const measurements = globSync('*-{customers,keyspace}.jsonl', { cwd: directory })
    .flatMap((name) => parseResults(readFileSync(join(directory, name), 'utf8')))
    .filter((line) => line.type === 'measurement');
  const rateOf = (row: string) => {
    const [found, ...others] = measurements.filter(({ name }) => name === row);
    if (found === undefined || others.length > 0)
      throw new Error(`${directory} must have exactly one measurement of "${row}"`);
    return found.perSecond;
  };
  return bars(
    'Calls per second on three servers. Each workload has its own scale.',
    WORKLOADS.map(({ title, detail, rows }) => ({
      title,
      detail,
      bars: SYSTEMS.flatMap((name, color) =>
        rows[name] === undefined ? [] : { name, color, value: rateOf(rows[name]) },
      ),
    })),
  );
}

if (import.meta.main) process.stdout.write(headlineChart(join(import.meta.dirname, '../results/published')));
