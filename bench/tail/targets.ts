import { type Measured, p99, perSecond } from '../load/measured.ts';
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
  'peak memory': ({ memory }) => memory,
  'bytes per checkpoint': ({ activity }) =>
    activity?.checkpoints ? activity.writtenBytes / activity.checkpoints : NaN,
  // More frequent checkpoints would each be smaller without saving anything.
  'checkpoint bytes per request': ({ activity, operations }) =>
    activity?.checkpoints ? activity.writtenBytes / operations : NaN,
} satisfies Record<string, (result: Result) => number>;

/** Of several baselines, the lowest counts. */
type Ratio = readonly [
  of: keyof typeof QUANTITIES,
  row: RowId,
  baselines: readonly RowId[],
  demand: 'atLeast' | 'atMost',
  bound: number,
];

/** The target for a ratio to another commit: no worse, with room for noise. */
const NOISE = 1.1;

const RATIOS: readonly Ratio[] = [
  ['p99', 'new', ['new-against'], 'atMost', NOISE],
  ['p99', 'new', ['valkey', 'valkey-quickack'], 'atMost', 3],
  ['p99', 'new', ['existing'], 'atMost', 3],
  ['peak memory', 'new', ['new-against'], 'atMost', NOISE],
  ['p99', 'ttl60', ['new'], 'atMost', 2],
  ['p99', 'script', ['new'], 'atMost', 2],
  ['p99', 'mix', ['incr'], 'atMost', 2],
  ['p99', 'keyed', ['unkeyed'], 'atMost', 2],
  ['throughput', 'full-ttl', ['full'], 'atLeast', 0.5],
  ['checkpoint bytes per request', 'full-ttl', ['full-ttl-against'], 'atMost', NOISE],
  ['p99', 'evicted', ['warm'], 'atMost', 3],
];

/** Reports the ratios for which `last` was the last row to run. Only rows with the same rate are compared. */
export function reportRatios(
  last: Planned,
  remaining: readonly Planned[],
  results: readonly Result[],
  report: Report,
): void {
  for (const [quantity, id, baselines, demand, bound] of RATIOS) {
    const isPart = (row: Planned) => row.rate === last.rate && [id, ...baselines].includes(row.id);
    if (!isPart(last) || remaining.some(isPart)) continue;
    const of = QUANTITIES[quantity];
    const parts = results.filter(({ row }) => isPart(row));
    const one = parts.find(({ row }) => row.id === id);
    const [other] = parts.filter((part) => part !== one).sort((a, b) => of(a) - of(b));
    if (one === undefined || other === undefined) continue;
    const name = `${quantity}, ${id} vs. ${other.row.id}, ${formatRate(last.rate)}`;
    const ratio = of(one) / of(other);
    if (Number.isFinite(ratio)) report[demand](bound, name, ratio);
    else report.skipped(name, 'a row was too short for a checkpoint');
  }
}
