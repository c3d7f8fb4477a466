import textTable from 'text-table';
import type { Availability } from './measures.ts';
import type { Report, Sample } from './run.ts';

export function isPassed({ violations }: Report): boolean {
  return violations.length === 0;
}

export function missedExpectations({ expectations }: Report): string[] {
  return expectations.filter(({ measured, limit }) => measured > limit).map(describeExpectation);
}

function describeExpectation({ what, measured, limit, unit }: Report['expectations'][number]): string {
  const format = (value: number) => (unit === undefined ? ms(value) : `${value.toFixed(0)} ${unit}`);
  return `${what}: ${format(measured)}${limit === Infinity ? '' : ` (limit ${format(limit)})`}`;
}

/** Phases shorter than this many seconds are omitted from the report. */
const BRIEF_S = 0.2;

/** Formats the report of one scenario. */
export function show(report: Report): string {
  const { scenario, nodes, seed, cut, seconds, violations, counts, recoveries, expectations, samples } =
    report;
  const missed = missedExpectations(report);
  const result = !isPassed(report) ? 'FAILED' : missed.length > 0 ? 'correct, but too slow' : 'passed';
  const lines = [
    `${scenario}: ${result} (${nodes} nodes, seed ${seed}, ${cut}, ${seconds.toFixed(0)} s)`,
    table([
      [
        'phase',
        'side',
        's',
        '200',
        '202',
        'unknown',
        'rejected',
        'read',
        'gap 200',
        'gap 200/202',
        'p50',
        'p99',
      ],
      ...report.availability.filter(({ seconds }) => seconds > BRIEF_S).map(availabilityRow),
    ]),
  ];
  for (const { after, firstSuccess, firstReads, fullAgreement } of recoveries) {
    lines.push(
      `  after ${after}: all writes readable in ${ms(firstReads)}, on every node in ${ms(fullAgreement)}; all nodes return 200 in ${ms(firstSuccess)}`,
    );
  }
  for (const one of expectations)
    lines.push(`  ${one.measured <= one.limit ? 'ok  ' : 'SLOW'} ${describeExpectation(one)}`);
  const outcomes = Object.entries(counts).map(([outcome, count]) => `${count} ${outcome}`);
  lines.push(`  ${outcomes.join(', ')}; local reads converged in ${ms(report.agreedWithin)}`);
  lines.push(`  ${formatResources(samples)}`);
  if (violations.length > 0) lines.push('  VIOLATIONS', ...violations.map((one) => `    ${clip(one)}`));
  return lines.join('\n');
}

/** All scenarios of a run, one line each. */
export function summarize(reports: readonly Report[]): string {
  return table([
    ['scenario', 'nodes', 'seed', 'operations', 'result'],
    ...reports.map((report) => [
      report.scenario,
      String(report.nodes),
      String(report.seed),
      String(Object.values(report.counts).reduce((sum, count) => sum + count, 0)),
      isPassed(report)
        ? missedExpectations(report).join('; ') || 'passed'
        : `FAILED: ${clip(report.violations[0] ?? '')}`,
    ]),
  ]);
}

function availabilityRow({ phase, side, seconds, outcomes, gap, counted, recorded }: Availability): string[] {
  const of = (...names: string[]) => String(names.reduce((sum, name) => sum + (outcomes[name] ?? 0), 0));
  const waits = (outcomes.counted ?? 0) >= (outcomes.recorded ?? 0) ? counted : recorded;
  return [
    phase,
    side,
    seconds.toFixed(1),
    of('counted'),
    of('recorded'),
    of('lost', 'unknown', 'read lost', 'value lost'),
    of('rejected', 'read rejected'),
    of('read read'),
    ms(gap.counted),
    ms(gap.accepted),
    ms(waits.p50),
    ms(waits.p99),
  ];
}

function formatResources(samples: readonly Sample[]): string {
  const [first, last] = [samples[0], samples.at(-1)];
  if (first === undefined || last === undefined) return 'no samples';
  const most = (of: (sample: Sample) => number) => Math.max(...samples.map(of));
  const megabytes = (bytes: number) => `${(bytes / 2 ** 20).toFixed(0)} MB`;
  return [
    `peak memory per instance: ${megabytes(first.rssBytes)} at the start, ${megabytes(most(({ rssBytes }) => rssBytes))} max, ${megabytes(last.rssBytes)} at the end`,
    `file descriptors ${first.fds}, ${most(({ fds }) => fds)}, ${last.fds}`,
    `total disk ${megabytes(last.diskBytes)}`,
  ].join('; ');
}

/** Indented under a heading. */
export function table(rows: readonly (readonly string[])[]): string {
  return textTable(rows.map((row) => ['', ...row]));
}

export function ms(milliseconds: number): string {
  if (milliseconds === Infinity) return 'never';
  return milliseconds < 10 ? `${milliseconds.toFixed(1)} ms` : `${milliseconds.toFixed(0)} ms`;
}

/** Abbreviates very long totals. */
function clip(text: string): string {
  return text.replaceAll(/\d{60,}/g, (digits) => `${digits.slice(0, 24)}…${digits.slice(-24)}`);
}
