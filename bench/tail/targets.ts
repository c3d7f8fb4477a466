import { type Compared, type Measured, p99, perSecond, serverCpu } from '../load/measured.ts';
import type { Report } from '../report/report.ts';
import type { Activity } from './activity.ts';
import { formatRate, type Planned, type RowId } from './rows.ts';

export interface Result extends Measured {
  readonly row: Planned;
  /** The peak resident memory of the largest node, in bytes. */
  readonly memory: number;
  /** Null for Valkey. */
  readonly activity: Activity | null;
}

/** A quantity is NaN if the row has nothing to measure it by. */
export const QUANTITIES = {
  p99,
  throughput: perSecond,
  'CPU per write': serverCpu,
  'peak memory': ({ memory }) => memory,
  'bytes per checkpoint': ({ activity }) =>
    activity?.checkpoints ? activity.writtenBytes / activity.checkpoints : NaN,
  // More frequent checkpoints would each be smaller without saving anything.
  'checkpoint bytes per request': ({ activity, operations }) =>
    activity?.checkpoints ? activity.writtenBytes / operations : NaN,
} satisfies Record<string, (result: Result) => number>;

/** Of several baselines, the best counts. A ratio without a demand has no target. */
type Ratio = readonly [
  of: keyof typeof QUANTITIES,
  row: RowId,
  baselines: readonly RowId[],
  demand?: 'atLeast' | 'atMost',
  bound?: number,
];

/** The target for a ratio to another commit: no worse, with room for noise. */
const NOISE = 1.1;

const VALKEY: readonly RowId[] = ['policy-valkey', 'policy-quickack'];

const RATIOS: readonly Ratio[] = [
  ['p99', 'policy', ['policy-against'], 'atMost', NOISE],
  ['peak memory', 'policy', ['policy-against'], 'atMost', NOISE],
  ['throughput', 'policy', ['policy-against'], 'atLeast', 0.9],
  ['p99', 'policy', VALKEY],
  ['throughput', 'policy', VALKEY],
  ['CPU per write', 'policy', VALKEY],
  ['peak memory', 'policy', VALKEY],
  ['p99', 'new', ['new-against'], 'atMost', NOISE],
  ['p99', 'new', ['valkey', 'valkey-quickack'], 'atMost', 3],
  ['p99', 'new', ['existing'], 'atMost', 3],
  ['peak memory', 'new', ['new-against'], 'atMost', NOISE],
  ['p99', 'ttl60', ['new'], 'atMost', 2],
  ['p99', 'script', ['new'], 'atMost', 2],
  ['p99', 'mix', ['incr'], 'atMost', 2],
  ['p99', 'keyed', ['unkeyed'], 'atMost', 2],
  ['throughput', 'full-ttl', ['full'], 'atLeast', 0.5],
  ['throughput', 'full-ttl', ['full-ttl-against'], 'atLeast', 0.9],
  ['checkpoint bytes per request', 'full-ttl', ['full-ttl-against'], 'atMost', NOISE],
  ['p99', 'evicted', ['warm'], 'atMost', 3],
];

const mean = (values: readonly number[]) => values.reduce((sum, value) => sum + value, 0) / values.length;

/** The ratio of the means of two rows' rounds. The spread covers every pair, so it shows how much the machine alone can move the ratio. */
function compare(own: readonly number[], other: readonly number[]): Compared {
  const value = mean(own) / mean(other);
  const pairs = own.flatMap((one) => other.map((baseline) => one / baseline));
  return pairs.length === 1 ? { value } : { value, spread: [Math.min(...pairs), Math.max(...pairs)] };
}

/** Reports the ratios for which `last` was the last row to run. Only rows with the same rate are compared. */
export function reportRatios(
  last: Planned,
  remaining: readonly Planned[],
  results: readonly Result[],
  report: Pick<Report, 'skipped' | 'figure' | 'atLeast' | 'atMost'>,
): void {
  for (const [quantity, id, baselines, demand, bound = 0] of RATIOS) {
    // An open loop fixes the throughput.
    if (quantity === 'throughput' && Number.isFinite(last.rate)) continue;
    const isPart = (row: Planned) => row.rate === last.rate && [id, ...baselines].includes(row.id);
    if (!isPart(last) || remaining.some(isPart)) continue;
    const of = QUANTITIES[quantity];
    const parts = results.filter(({ row }) => isPart(row));
    const roundsOf = (wanted: RowId) => parts.filter(({ row }) => row.id === wanted).map(of);
    const others = baselines
      .map((baseline) => ({ baseline, rounds: roundsOf(baseline) }))
      .filter(({ rounds }) => rounds.length > 0)
      .sort((a, b) => mean(a.rounds) - mean(b.rounds));
    const [own, other] = [roundsOf(id), others.at(quantity === 'throughput' ? -1 : 0)];
    if (own.length === 0 || other === undefined) continue;
    const name = `${quantity}, ${id} vs. ${other.baseline}, ${formatRate(last.rate)}`;
    const ratio = compare(own, other.rounds);
    if (!Number.isFinite(ratio.value)) report.skipped(name, 'a row was too short for a checkpoint');
    else if (demand === undefined) report.figure(name, ratio, 'x');
    else report[demand](bound, name, ratio);
  }
}
