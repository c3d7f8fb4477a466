import { markdownTable } from 'markdown-table';
import type { Instance } from '../instance.ts';
import { waits } from '../measures.ts';
import { ms, table } from '../report.ts';
import type { Sample } from './traffic.ts';
import { GRACE_SECONDS, type Trial } from './trial.ts';

const MAX_SLOWDOWN = 3;

export interface Verdict extends Trial {
  /** The p99 latency as a multiple of the baseline's. */
  readonly slowdown: number;
  /** Empty if the trial passed. */
  readonly problems: readonly string[];
}

export function judge(trial: Trial, baseline: Trial): Verdict {
  const { fault, faulty, judged, latency, newTerms, exported, violations } = trial;
  const slowdown = latency.p99 / baseline.latency.p99;
  const failed = failures(judged).length;
  const probes = trial.probes.slice(GRACE_SECONDS);
  const outages = probes.filter(({ unready }) => unready.some((node) => node !== faulty)).length;
  const missed = probes.filter(({ unready }) => !unready.some((node) => node === faulty)).length;
  const problems = [
    failed > 0 && `${failed} of ${judged.length} requests failed at healthy nodes`,
    slowdown > MAX_SLOWDOWN && `the p99 is ${slowdown.toFixed(1)} times the baseline's`,
    newTerms !== 0 && `the term rose by ${newTerms}`,
    outages > 0 && `a healthy node was not ready in ${outages} of ${probes.length} probes`,
    fault.expectsUnready && missed > 0 && `the faulty node was ready in ${missed} of ${probes.length} probes`,
    exported.error,
    ...violations,
  ].filter((problem) => typeof problem === 'string');
  return { ...trial, slowdown, problems };
}

export function headline({ fault, nodes, latency, problems, lingering }: Verdict): string {
  const result = problems.length === 0 ? 'passed' : 'FAILED';
  return [
    `${fault.name}, ${nodes} nodes: ${result} (p50 ${ms(latency.p50)}, p99 ${ms(latency.p99)})`,
    ...problems,
    ...lingering.map((symptom) => `warning: after healing, ${symptom}`),
  ].join('\n  ');
}

/** The trial second by second, by kind of request and by node, and an example of each kind of failure. */
export function diagnosis({ began, leader, faulty, probes, samples, judged, symptoms }: Trial): string {
  const ids = (nodes: readonly Instance[]) => [...new Set(nodes.map(({ id }) => id))].sort().join(',') || '-';
  const share = (some: readonly Sample[]) => `${failures(some).length}/${some.length}`;
  const figures = (some: readonly Sample[]) => [share(some), ms(waits(some).p50), ms(waits(some).p99)];
  const seconds = probes.map(({ term, leaders, unready }, second) => {
    const due = samples.filter(({ start }) => Math.floor((start - began) / 1_000) === second);
    const { atHealthy = [], atFaulty = [] } = Object.groupBy(due, ({ node }) =>
      node === faulty ? 'atFaulty' : 'atHealthy',
    );
    return [String(second), ...figures(atHealthy), String(term), ids(leaders), ids(unready), share(atFaulty)];
  });
  const by = (key: (sample: Sample) => string) =>
    [...Map.groupBy(judged, key)].map(([name, some]) => [name, ...figures(some)]).sort();
  const kinds = Map.groupBy(
    failures(judged),
    ({ kind, status }) => `${kind} ${status || 'without a response'}`,
  );
  const time = new Date(performance.timeOrigin + began).toISOString();
  return [
    `  fault in place at ${time}; previous leader: ${leader.id}; faulty node: ${faulty?.id ?? 'none'}`,
    table([
      ['second', 'failed', 'p50', 'p99', 'term', 'leader', 'not ready', 'failed at the faulty node'],
      ...seconds,
    ]),
    table([
      [`from ${GRACE_SECONDS} s`, 'failed', 'p50', 'p99'],
      ...by(({ kind }) => kind),
      ...by(({ node }) => `node ${node.id}`),
    ]),
    ...[...kinds].map(
      ([kind, some]) =>
        `  ${some.length} × ${kind} at ${ids(some.map(({ node }) => node))}: ${some[0]?.body.trim().slice(0, 200)}`,
    ),
    ...symptoms.map((symptom) => `  ${symptom}`),
  ].join('\n');
}

const COLUMNS: Readonly<Record<string, (verdict: Verdict) => string>> = {
  Fault: ({ fault }) => fault.title,
  Nodes: ({ nodes }) => String(nodes),
  Requests: ({ judged }) => judged.length.toLocaleString('en-US'),
  Failed: ({ judged }) => failures(judged).length.toLocaleString('en-US'),
  p50: ({ latency }) => ms(latency.p50),
  p99: ({ latency }) => ms(latency.p99),
  'vs. dead': ({ slowdown }) => `${slowdown.toFixed(1)}×`,
  'New terms': ({ newTerms }) => String(newTerms),
  Export: ({ exported }) => (exported.error === null ? ms(exported.ms) : 'failed'),
  Totals: ({ violations }) => (violations.length === 0 ? 'exact' : 'failed'),
  Steal: ({ steal }) => `${(100 * steal).toFixed(1)}%`,
  Result: ({ problems }) => (problems.length === 0 ? 'passed' : 'failed'),
};

/** The table at the end of a run. */
export function markdown(verdicts: readonly Verdict[]): string {
  const cells = Object.values(COLUMNS);
  const rows = verdicts.map((verdict) => cells.map((cell) => cell(verdict)));
  return markdownTable([Object.keys(COLUMNS), ...rows], {
    align: cells.map((_, at) => (at === 0 ? '' : 'r')),
  });
}

/** A 202 is a failure too: with a dead node, the same request gets a 200. */
function failures(samples: readonly Sample[]): Sample[] {
  return samples.filter(({ status }) => status !== 200);
}
