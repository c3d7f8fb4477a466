import type { Line, LineOf, Sampled } from './line.ts';
import { type Axis, type Chart, charts, type Series } from './svg.ts';

export interface Plot {
  readonly name: string;
  readonly svg: string;
}

const MS: Axis = { label: 'milliseconds', scale: 'log' };

export function plotsOf(lines: readonly Line[]): Plot[] {
  const command = lines.find((line) => line.type === 'run')?.command ?? '';
  const parts = lines.filter((line) => line.type === 'part');
  const timelines = lines.filter((line) => line.type === 'timeline');
  return [...overTime(command, parts), ...ofTimelines(command, timelines)];
}

function ofTimelines(command: string, timelines: readonly LineOf<'timeline'>[]): Plot[] {
  const drawn = timelines.filter(({ points }) => points.length > 0);
  return [...Map.groupBy(drawn, (one) => one.plot)].map(([group, ones]) => ({
    name: ['over-time', ...(group.match(/\w+/g) ?? [])].join('-'),
    svg: charts([
      {
        title: `${command}: p99 of each second, ${group}`,
        x: { label: 'seconds', scale: 'linear' },
        y: MS,
        series: [...Map.groupBy(ones, ({ name }) => name)].map(([name, rounds]) => ({
          name: name.replace(`: ${group}`, ''),
          points: joined(rounds),
        })),
      },
    ]),
  }));
}

/** Puts the rounds of a row end to end. */
function joined(rounds: readonly LineOf<'timeline'>[]): Series['points'] {
  const all: [number, number][] = [];
  for (const { points } of rounds) {
    const [start = 0] = all.at(-1) ?? [];
    for (const [at, value] of points) all.push([start + at, value]);
  }
  return all;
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

function seriesBy<T>(
  ones: readonly T[],
  name: (one: T) => string,
  point: (one: T) => readonly [number, number],
): Series[] {
  return [...Map.groupBy(ones, name).entries()].map(([key, of]) => ({ name: key, points: of.map(point) }));
}
