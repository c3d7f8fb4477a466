import type { Line, LineOf, Sampled } from './line.ts';
import { type Axis, type Chart, chart, charts, type Series } from './svg.ts';

export interface Plot {
  readonly name: string;
  readonly svg: string;
}

type Measurement = LineOf<'measurement'>;

const MS: Axis = { label: 'milliseconds', scale: 'log' };
const CLIENTS: Axis = { label: 'clients', scale: 'log' };
const RATE: Axis = { label: 'operations/s', scale: 'linear' };

/** A logarithmic axis: each tick leaves a tenth as many operations above it. */
const PERCENTILES: Axis = {
  label: 'percentile',
  scale: 'log',
  ticks: ['0', '90', '99', '99.9', '99.99'].map((label) => [rarity(Number(label)), label]),
};

/**
 * Builds a run's plots. A measurement with a `series` parameter is a point plotted against the number of clients; any
 * other is a percentile curve, in the plot that its `plot` parameter names.
 */
export function plotsOf(lines: readonly Line[]): Plot[] {
  const measurements = lines.filter((line) => line.type === 'measurement');
  const command = lines.find((line) => line.type === 'run')?.command ?? '';
  return [
    ...overClients(
      command,
      measurements.filter(({ params }) => params.series !== undefined),
    ),
    ...overTime(
      command,
      lines.filter((line) => line.type === 'part'),
    ),
    ...ofTimelines(
      command,
      lines.filter((line) => line.type === 'timeline'),
    ),
    ...ofPercentiles(
      command,
      measurements.filter(({ params }) => params.series === undefined),
    ),
  ];
}

function ofPercentiles(command: string, measurements: readonly Measurement[]): Plot[] {
  return [...Map.groupBy(measurements, ({ params }) => String(params.plot ?? '')).entries()].map(
    ([plot, ones]) => {
      const once = [...new Map(ones.map((one) => [one.name, one])).values()];
      const series = once.map(({ name, curve }) => ({
        name: plot === '' ? name : name.replace(`: ${plot}`, ''),
        // With millions of operations, the last percentiles round to 100, which a logarithmic axis cannot show.
        points: curve
          .filter(([percentile]) => percentile < 100)
          .map(([percentile, ms]) => [rarity(percentile), ms] as const),
      }));
      const title = `${command}: latency percentiles${plot === '' ? '' : `, ${plot}`}`;
      return {
        name: ['latency', ...(plot.match(/\w+/g) ?? [])].join('-'),
        svg: chart({ title, x: PERCENTILES, y: MS, series }),
      };
    },
  );
}

function ofTimelines(command: string, timelines: readonly LineOf<'timeline'>[]): Plot[] {
  const drawn = timelines.filter(({ points }) => points.length > 0);
  return [...Map.groupBy(drawn, (one) => one.plot)].flatMap(([group, ones]) =>
    plot(
      ['over-time', ...(group.match(/\w+/g) ?? [])].join('-'),
      `${command}: p99 of each second, ${group}`,
      { label: 'seconds', scale: 'linear' },
      MS,
      ones.map(({ name, points }) => ({ name: name.replace(`: ${group}`, ''), points })),
    ),
  );
}

function overClients(command: string, measurements: readonly Measurement[]): Plot[] {
  const series = seriesBy(
    measurements,
    ({ params }) => String(params.series),
    ({ params, perSecond }) => [Number(params.clients), perSecond],
  ).filter(({ points }) => points.length > 1);
  return plot('throughput', `${command}: operations per second`, CLIENTS, RATE, series);
}

/** Plots resource usage and latency over time in a single image. */
function overTime(command: string, parts: readonly LineOf<'part'>[]): Plot[] {
  const end = parts.at(-1)?.at ?? 0;
  const [unit, label] = end < 3 * 3_600 ? [60, 'minutes'] : [3_600, 'hours'];
  const x: Axis = { label, scale: 'linear' };
  const latencies = (['p50', 'p99', 'max'] as const).map((name) => ({
    name,
    points: parts.map(({ at, latency }) => [at / unit, latency[name]] as const),
  }));
  const all = parts.flatMap(({ at, nodes }) => nodes.map((node) => ({ ...node, at: at / unit })));
  // Omit nodes that were members only briefly.
  const samples = [...Map.groupBy(all, ({ name }) => name).values()]
    .filter(({ length }) => length > parts.length / 2)
    .flat();
  const ofNodes = (what: Sampled, label: string): Chart => ({
    title: `${command}: ${what} of each node`,
    x,
    y: { label, scale: 'linear' },
    series: seriesBy(
      samples,
      ({ name }) => `node ${name}`,
      (one) => [one.at, one[what] ?? 0],
    ),
  });
  const drawn = [
    ofNodes('memory', 'MB'),
    ofNodes('disk', 'MB'),
    ...(['descriptors', 'records', 'keys'] as const)
      .filter((what) => samples.some((one) => (one[what] ?? 0) > 0))
      .map((what) => ofNodes(what, '')),
    { title: `${command}: latency`, x, y: MS, series: latencies },
  ];
  return parts.length === 0 ? [] : [{ name: 'over-time', svg: charts(drawn) }];
}

function plot(name: string, title: string, x: Axis, y: Axis, series: readonly Series[]): Plot[] {
  return series.length === 0 ? [] : [{ name, svg: chart({ title, x, y, series }) }];
}

function seriesBy<T>(
  ones: readonly T[],
  name: (one: T) => string,
  point: (one: T) => readonly [number, number],
): Series[] {
  return [...Map.groupBy(ones, name).entries()].map(([key, of]) => ({ name: key, points: of.map(point) }));
}

function rarity(percentile: number): number {
  return 100 / (100 - percentile);
}
