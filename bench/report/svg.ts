/** Renders line charts and bar charts as SVG. They need no scripts or fonts. */
import { type EChartsOption, init } from 'echarts';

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
const MARGIN = 24;
const LINES = { height: 450, top: 70, left: 70, legend: 580 };
const BARS = { top: 48, left: 440, right: 110, height: 24, gap: 20 };
/** The Okabe-Ito palette, which is safe for color-blind readers. */
const COLORS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#7f7f7f', '#b2a000'];
const DASHES = ['solid', 'dashed', 'dotted'] as const;
const TEXT = { fontSize: 14, color: '#222' };

/** Stacks the charts vertically in one image. */
export function charts(all: readonly Chart[]): string {
  const topOf = (index: number): number => index * LINES.height + LINES.top;
  const axisOf = ({ label, scale }: Axis, gridIndex: number) =>
    ({ gridIndex, name: label, type: scale === 'log' ? 'log' : 'value' }) as const;
  return render(all.length * LINES.height, {
    title: all.map(({ title }, index) => heading(title, index * LINES.height + 12)),
    grid: all.map((_, index) => ({
      left: LINES.left,
      right: WIDTH - LINES.legend + MARGIN,
      top: topOf(index),
      height: LINES.height - LINES.top - 50,
    })),
    xAxis: all.map(({ x }, index) => ({ ...axisOf(x, index), nameLocation: 'middle', nameGap: 28 })),
    yAxis: all.map(({ y }, index) => axisOf(y, index)),
    legend: all.map(({ series }, index) => ({
      data: series.map(({ name }) => name),
      orient: 'vertical',
      left: LINES.legend,
      top: topOf(index),
      height: LINES.height - LINES.top,
      itemGap: 4,
      itemStyle: { opacity: 0 },
    })),
    series: all.flatMap(({ series }, index) =>
      series.map(({ name, points }, at) => ({
        type: 'line' as const,
        name,
        xAxisIndex: index,
        yAxisIndex: index,
        showSymbol: false,
        lineStyle: { type: DASHES[Math.floor(at / COLORS.length) % DASHES.length] ?? 'solid' },
        data: points.map((point) => [...point]),
      })),
    ),
  });
}

/** Horizontal bars, labeled with their values to three significant digits. Each group's longest bar has the full width. */
export function bars(title: string, groups: readonly BarGroup[]): string {
  const topOf = (index: number): number =>
    groups.slice(0, index).reduce((top, one) => top + one.bars.length * BARS.height + BARS.gap, BARS.top);
  const labelOf = (value: number): string =>
    value.toLocaleString('en', { maximumSignificantDigits: value < 100 ? 2 : 3 });
  return render(topOf(groups.length), {
    title: [heading(title, 12), ...groups.map((one, index) => heading(one.title, topOf(index), one.detail))],
    grid: groups.map((one, index) => ({
      left: BARS.left,
      right: BARS.right,
      top: topOf(index),
      height: one.bars.length * BARS.height,
    })),
    xAxis: groups.map((_, gridIndex) => ({ gridIndex, show: false, max: 'dataMax' })),
    yAxis: groups.map((one, gridIndex) => ({
      gridIndex,
      data: one.bars.map(({ name }) => name),
      inverse: true,
      axisLabel: TEXT,
    })),
    series: groups.map((one, index) => ({
      type: 'bar',
      xAxisIndex: index,
      yAxisIndex: index,
      silent: true,
      barWidth: 18,
      label: { ...TEXT, show: true, position: 'right', formatter: ({ value }) => labelOf(Number(value)) },
      data: one.bars.map(({ value, color }) => ({ value, itemStyle: { color: COLORS[color] ?? 'black' } })),
    })),
  });
}

function heading(text: string, top: number, subtext = '') {
  const styles = { textStyle: { ...TEXT, fontSize: 15 }, subtextStyle: TEXT };
  return { text, subtext, top, left: MARGIN, padding: 4, itemGap: 6, ...styles };
}

function render(height: number, option: EChartsOption): string {
  const chart = init(null, null, { renderer: 'svg', ssr: true, width: WIDTH, height });
  chart.setOption({ animation: false, backgroundColor: '#fff', color: COLORS, ...option });
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}
