/** Renders line charts and bar charts as SVG. They follow the page's light or dark theme, and need no scripts or fonts. */

export interface Series {
  readonly name: string;
  readonly points: readonly (readonly [x: number, y: number])[];
}

export interface Axis {
  readonly label: string;
  readonly scale: 'linear' | 'log';
}

export interface Chart {
  readonly title: string;
  readonly x: Axis;
  readonly y: Axis;
  readonly series: readonly Series[];
}

export interface BarGroup {
  readonly title: string;
  readonly detail: string;
  /** `color` is a position in the palette. */
  readonly bars: readonly { readonly name: string; readonly color: number; readonly value: number }[];
}

const WIDTH = 960;
const BARS = { margin: 24, top: 48, left: 440, longest: 410, line: 24, padding: 10 };
const PLOT = { left: 70, top: 48, right: 560, bottom: 400 };
const HEIGHT = 450;
const LEGEND = { left: 580, line: 20 };
/** The Okabe-Ito palette, which is safe for color-blind readers. */
const COLORS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#7f7f7f', '#b2a000'];
const DASHES = ['none', '6 3', '2 3'];
const STYLE = `
text { font: 12px system-ui, sans-serif; fill: #222 }
.title { font-size: 15px; font-weight: 600 }
.large { font-size: 14px }
.grid { stroke: #ddd }
.line { fill: none; stroke-width: 2 }
@media (prefers-color-scheme: dark) { .page { fill: #16181c } text { fill: #ddd } .grid { stroke: #3a3d42 } }
.page { fill: #fff }
@media (prefers-color-scheme: dark) { .page { fill: #16181c } }`;

/** Stacks the charts vertically in one image. */
export function charts(all: readonly Chart[]): string {
  const drawings = all.map(
    (one, index) => `<g transform="translate(0 ${index * HEIGHT})">\n${drawn(one)}\n</g>`,
  );
  return image(all[0]?.title ?? '', all.length * HEIGHT, drawings);
}

/** Horizontal bars, labeled with their values to three significant digits. Each group's longest bar has the full width. */
export function bars(title: string, groups: readonly BarGroup[]): string {
  const parts = [text(BARS.margin, 30, title, 'class="title"')];
  let top = BARS.top;
  for (const group of groups) {
    const highest = Math.max(...group.bars.map(({ value }) => value));
    const baseline = (index: number) => top + BARS.padding + 16 + index * BARS.line;
    parts.push(
      line(BARS.margin, top, WIDTH - BARS.margin, top),
      text(BARS.margin, baseline(0), group.title, 'class="title"'),
      text(BARS.margin, baseline(1), group.detail, 'class="large"'),
    );
    for (const [index, { name, color, value }] of group.bars.entries()) {
      const [y, width] = [baseline(index), (value / highest) * BARS.longest];
      const label = value.toLocaleString('en', { maximumSignificantDigits: value < 100 ? 2 : 3 });
      parts.push(
        text(BARS.left - 10, y, name, 'class="large" text-anchor="end"'),
        `<rect x="${BARS.left}" y="${y - 14}" width="${width.toFixed(1)}" height="18" fill="${COLORS[color]}"/>`,
        text(BARS.left + width + 8, y, label, 'class="large"'),
      );
    }
    top += group.bars.length * BARS.line + 2 * BARS.padding;
  }
  return image(title, top, [`<rect class="page" width="${WIDTH}" height="${top}"/>`, ...parts]);
}

function image(title: string, height: number, parts: readonly string[]): string {
  const head = `<title>${escaped(title)}</title><style>${STYLE}</style>`;
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" role="img">${head}\n${parts.join('\n')}\n</svg>\n`;
}

function drawn({ title, x, y, series }: Chart): string {
  const points = series.flatMap((one) => one.points);
  const toX = scaleOf(
    x,
    points.map(([value]) => value),
    PLOT.left,
    PLOT.right,
  );
  const toY = scaleOf(
    y,
    points.map(([, value]) => value),
    PLOT.bottom,
    PLOT.top,
  );
  const legendLine = Math.min(LEGEND.line, (HEIGHT - PLOT.top - LEGEND.line) / series.length);
  const parts = [
    `<rect class="page" width="${WIDTH}" height="${HEIGHT}"/>`,
    text(PLOT.left, 26, title, 'class="title"'),
    ...toX.ticks.flatMap(([value, label]) => [
      line(toX.at(value), PLOT.top, toX.at(value), PLOT.bottom),
      text(toX.at(value), PLOT.bottom + 18, label, 'text-anchor="middle"'),
    ]),
    ...toY.ticks.flatMap(([value, label]) => [
      line(PLOT.left, toY.at(value), PLOT.right, toY.at(value)),
      text(PLOT.left - 8, toY.at(value) + 4, label, 'text-anchor="end"'),
    ]),
    text((PLOT.left + PLOT.right) / 2, PLOT.bottom + 40, x.label, 'text-anchor="middle"'),
    text(14, PLOT.top - 10, y.label, ''),
    ...series.flatMap((one, index) => curve(one, index, toX, toY, legendLine)),
  ];
  return parts.join('\n');
}

interface Scale {
  readonly at: (value: number) => number;
  readonly ticks: readonly (readonly [value: number, label: string])[];
}

function curve(
  { name, points }: Series,
  index: number,
  toX: Scale,
  toY: Scale,
  legendLine: number,
): string[] {
  const color = COLORS[index % COLORS.length];
  const dash = DASHES[Math.floor(index / COLORS.length) % DASHES.length];
  const stroke = `style="stroke: ${color}" stroke-dasharray="${dash}"`;
  const path = points.map(([x, y]) => `${toX.at(x).toFixed(1)},${toY.at(y).toFixed(1)}`).join(' ');
  const top = PLOT.top + 10 + index * legendLine;
  return [
    `<polyline class="line" ${stroke} points="${path}"/>`,
    `<line class="line" ${stroke} x1="${LEGEND.left}" y1="${top}" x2="${LEGEND.left + 24}" y2="${top}"/>`,
    text(LEGEND.left + 32, top + 4, name, ''),
  ];
}

function scaleOf({ scale }: Axis, values: readonly number[], from: number, to: number): Scale {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const chosen = scale === 'log' ? decades(low, high) : steps(Math.min(0, low), high);
  const [first = 0, last = 1] = [chosen.at(0), chosen.at(-1)];
  const project = scale === 'log' ? Math.log10 : (value: number) => value;
  const span = project(last) - project(first) || 1;
  return {
    at: (value) => from + ((project(value) - project(first)) / span) * (to - from),
    ticks: chosen.map((value) => [value, value.toLocaleString('en', { maximumFractionDigits: 3 })]),
  };
}

/** The 1-2-5 sequence, extended just far enough to cover `low` and `high`. */
function decades(low: number, high: number): number[] {
  const chosen = [1, 2, 5];
  const all: number[] = [];
  for (let power = Math.floor(Math.log10(low)); power <= Math.ceil(Math.log10(high)); power += 1) {
    all.push(...chosen.map((chosen) => chosen * 10 ** power));
  }
  const first = all.findLastIndex((value) => value <= low);
  const last = all.findIndex((value) => value >= high);
  return all.slice(Math.max(0, first), last + 1);
}

function steps(low: number, high: number): number[] {
  const rough = (high - low) / 6 || 1;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = ([1, 2, 5, 10].find((chosen) => chosen * power >= rough) ?? 10) * power;
  const count = Math.ceil((high - low) / step);
  return Array.from({ length: count + 1 }, (_, index) => low + index * step);
}

function line(x1: number, y1: number, x2: number, y2: number): string {
  const [a, b, c, d] = [x1, y1, x2, y2].map((value) => value.toFixed(1));
  return `<line class="grid" x1="${a}" y1="${b}" x2="${c}" y2="${d}"/>`;
}

function text(x: number, y: number, content: string, attributes: string): string {
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" ${attributes}>${escaped(content)}</text>`;
}

function escaped(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
