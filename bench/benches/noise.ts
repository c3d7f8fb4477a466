/** Separates regressions from noise. Two runs of the same code never agree exactly. */
import type { Line } from '../report/line.ts';

/** The relative difference that is tolerated between two runs. */
export const NOISE = 0.2;

/** If the bare server's throughput changes by this fraction, the runs are probably not comparable. */
const OTHER_MACHINE = 0.25;

export interface Ratio {
  readonly name: string;
  readonly value: number;
  readonly better: 'higher' | 'lower';
}

export interface Verdict {
  readonly ratio: Ratio;
  readonly isWorse: boolean;
  /** A one-line summary for the report. */
  readonly text: string;
}

/** Compares each ratio with its counterpart in `last`, the results of an earlier run. */
export function compareRatios(ratios: readonly Ratio[], last: readonly Line[]): Verdict[] {
  return ratios.map((ratio) => {
    const earlier = last.find((line) => line.type === 'figure' && line.name === ratio.name);
    return earlier?.type === 'figure' ? verdictOf(ratio, earlier.value) : unknown(ratio);
  });
}

/** Warns if the bare server's throughput has changed so much that ratios to it are unreliable. */
export function noteOf(name: string, rate: number, earlier: number): string[] {
  const change = rate / earlier - 1;
  if (Math.abs(change) <= OTHER_MACHINE) return [];
  const text = `${name}: ${rate.toFixed(0)}/s, was ${earlier.toFixed(0)}/s (${percent(change)})`;
  return [`${text}: the machine's speed has changed, so the comparison is unreliable`];
}

function verdictOf(ratio: Ratio, earlier: number): Verdict {
  const change = ratio.value / earlier - 1;
  const gain = ratio.better === 'higher' ? change : -change;
  const word = gain < -NOISE ? 'worse' : gain > NOISE ? 'better' : 'unchanged within noise';
  const text = `${ratio.name}: ${ratio.value.toFixed(2)}, was ${earlier.toFixed(2)} (${percent(change)}): ${word}`;
  return { ratio, isWorse: gain < -NOISE, text };
}

function unknown(ratio: Ratio): Verdict {
  return { ratio, isWorse: false, text: `${ratio.name}: ${ratio.value.toFixed(2)}, no baseline` };
}

function percent(change: number): string {
  return `${change < 0 ? '-' : '+'}${Math.abs(change * 100).toFixed(0)} %`;
}
