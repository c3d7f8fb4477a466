/** A line graph of the last two minutes. */
import { type Child, h } from './dom.ts';
import { MAX_RANGE_MS } from './model.ts';

/** The minimum time range, so that the first few points aren't stretched across the whole graph. */
const MIN_RANGE_MS = 30_000;
const [WIDTH, HEIGHT] = [240, 64];

export interface PlotOptions<P> {
  readonly title: string;
  /** Renders the latest point, or the one under the pointer. */
  readonly caption: (point: P | undefined) => Child;
  readonly points: readonly P[];
  /** One accessor per line; null leaves a gap. The area under the first line is filled. */
  readonly lines: readonly ((point: P) => number | null)[];
  readonly scale: (value: number) => string;
}

/** The pointer's horizontal position from 0 to 1, shared by all graphs, or null if it isn't over one. */
let pointerPosition: number | null = null;

export function plot<P extends { readonly at: number }>(options: PlotOptions<P>, redraw: () => void): Child {
  const { title, caption, points, lines, scale } = options;
  const end = points.at(-1)?.at ?? 0;
  const shown = Math.min(MAX_RANGE_MS, Math.max(MIN_RANGE_MS, end - (points[0]?.at ?? end)));
  const max = roundedUp(Math.max(0, ...points.flatMap((point) => lines.map((line) => line(point) ?? 0))));
  const x = ({ at }: P) => WIDTH * (1 - (end - at) / shown);
  const y = (value: number) => HEIGHT * (1 - value / max);
  const near = pointerPosition === null ? undefined : nearest(points, end - (1 - pointerPosition) * shown);
  const point = (event: PointerEvent) => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    pointerPosition = event.type === 'pointerleave' ? null : (event.clientX - left) / width;
    redraw();
  };
  return h(
    'figure',
    {},
    h('figcaption', {}, h('h3', {}, title), h('p', { class: 'figures' }, caption(near ?? points.at(-1)))),
    h(
      'div',
      { class: 'plot', onpointermove: point, onpointerleave: point },
      h('span', { class: 'scale' }, scale(max)),
      h(
        'svg',
        { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
        lines.flatMap((line, index) => {
          const drawn = segments(points, line).map((run) => run.map(([at, value]) => `${x(at)} ${y(value)}`));
          const area = drawn.map((run) => {
            const [from = '', to = ''] = [run[0]?.split(' ')[0], run.at(-1)?.split(' ')[0]];
            return `M${from} ${HEIGHT}L${run.join('L')}L${to} ${HEIGHT}Z`;
          });
          const path = drawn.map((run) => `M${run.join('L')}`).join('');
          return [
            index === 0 ? h('path', { class: 'area', d: area.join('') }) : null,
            h('path', { class: index === 0 ? 'line' : 'line second', d: path }),
          ];
        }),
        near === undefined ? null : h('path', { class: 'pointer', d: `M${x(near)} 0V${HEIGHT}` }),
      ),
    ),
  );
}

/** Splits a line into segments at its gaps. */
function segments<P>(points: readonly P[], line: (point: P) => number | null): (readonly [P, number])[][] {
  const found: (readonly [P, number])[][] = [[]];
  for (const point of points) {
    const value = line(point);
    if (value !== null) found.at(-1)?.push([point, value]);
    else if (found.at(-1)?.length !== 0) found.push([]);
  }
  return found.filter(({ length }) => length > 0);
}

function nearest<P extends { readonly at: number }>(points: readonly P[], at: number): P | undefined {
  return points.find((point) => point.at >= at) ?? points.at(-1);
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
function roundedUp(value: number): number {
  if (value === 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((step) => step * power >= value) ?? 10);
}
