/** The upper half of the page: the state of the cluster, plots, and the nodes with their links. */
import { type Child, h } from './dom.ts';
import { ago, count, roundTime, time } from './format.ts';
import { type NodeView, type Point, type View, verdictOn } from './model.ts';
import { plot } from './plot.ts';

/** More nodes than these have too many links to draw: then only those that are cut. */
const DRAWN = 12;

export function verdict(view: View | null, lostSince: number | null): Child {
  if (view === null) {
    const text = lostSince === null ? 'Asking the node…' : 'The node does not answer';
    return h('h1', { class: lostSince === null ? null : 'bad' }, text);
  }
  const { own } = view.told;
  if (lostSince !== null) {
    const others = view.nodes.filter(({ isOwn, state }) => !isOwn && state === 'up');
    return [
      h('h1', { class: 'bad' }, `${own.node} does not answer`),
      h(
        'p',
        {},
        `What you see is from ${ago(lostSince)} ago. `,
        others.length === 0
          ? null
          : ['Ask another node: ', others.map(({ address }) => [linkTo(address), ' '])],
      ),
    ];
  }
  const { isWell, headline, detail } = verdictOn(view);
  const setup = [
    'Tell one node the addresses of all: ',
    h('code', {}, `curl -d '{"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}' ${location.origin}/config`),
  ];
  return [
    h('h1', { class: isWell ? null : 'bad' }, headline),
    h('p', {}, own.nodes.length === 0 ? setup : detail),
  ];
}

/** An address without a port has 7777. */
function linkTo(address: string): Child {
  const hasPort = /^\[.*\]:\d+$|^[^:]+:\d+$/.test(address);
  const host = hasPort || !address.includes(':') ? address : `[${address}]`;
  return h('a', { href: `${location.protocol}//${hasPort ? host : `${host}:7777`}/` }, address);
}

const counters = (many: number) => `${count(many)} ${many === 1 ? 'counter' : 'counters'}`;

const figure = (value: string, unit = '') => [h('b', {}, value), unit === '' ? null : h('small', {}, unit)];

export function plots({ points }: View, redraw: () => void): Child {
  const latest = (of: (point: Point) => Child) => (point: Point | undefined) =>
    point === undefined ? '–' : of(point);
  return [
    plot(
      {
        title: 'Increments',
        caption: latest(({ increments }) => figure(count(increments), 'a second')),
        points,
        lines: [({ increments }) => increments],
        scale: count,
      },
      redraw,
    ),
    plot(
      {
        title: 'Reads',
        caption: latest(({ reads }) => figure(count(reads), 'a second')),
        points,
        lines: [({ reads }) => reads],
        scale: count,
      },
      redraw,
    ),
    plot(
      {
        title: 'Time of an increment',
        caption: latest(({ median, p99 }) => [
          figure(...time(median)),
          h('small', { class: 'second' }, `99th percentile ${time(p99).join(' ')}`),
        ]),
        points,
        lines: [({ median }) => median, ({ p99 }) => p99],
        scale: roundTime,
      },
      redraw,
    ),
    plot(
      {
        title: 'Pending increments',
        caption: latest(({ waiting, pending }) => [
          figure(count(waiting), 'waiting'),
          pending === 0 ? null : h('small', { class: 'second' }, `${counters(pending)} recorded`),
        ]),
        points,
        lines: [({ waiting }) => waiting, ({ pending }) => pending || null],
        scale: count,
      },
      redraw,
    ),
  ];
}

export function drawing({ nodes, links }: View): Child {
  const place = (number: number) => {
    const angle = (2 * Math.PI * (number - 1)) / nodes.length - Math.PI / 2;
    const radius = nodes.length === 1 ? 0 : 74;
    return { x: 100 + radius * Math.cos(angle), y: 100 + radius * Math.sin(angle) };
  };
  const size = nodes.length > DRAWN ? 7 : 17;
  const heights = nodes.map(({ number }) => place(number).y);
  const [top, bottom] = [Math.min(...heights) - size - 2, Math.max(...heights) + size + 2];
  const shown = links.filter(({ state }) => nodes.length <= DRAWN || state === 'down');
  const isDown = (number: number) => nodes[number - 1]?.state === 'down';
  return h(
    'svg',
    {
      class: 'network',
      viewBox: `0 ${top} 200 ${bottom - top}`,
      role: 'img',
      'aria-label': 'Nodes and their links',
    },
    shown.map(({ from, to, state }) => {
      const [a, b] = [place(from), place(to)];
      // A link to a node that is down says nothing more.
      const kind = isDown(from) || isDown(to) ? 'unknown' : state;
      return h('line', { class: `link ${kind}`, x1: a.x, y1: a.y, x2: b.x, y2: b.y });
    }),
    nodes.map(({ number, state, isOwn, address }) => {
      const { x, y } = place(number);
      return h(
        'g',
        { class: `node ${state.replace(' ', '-')}${isOwn ? ' own' : ''}` },
        h('title', {}, address),
        h('circle', { cx: x, cy: y, r: size }),
        nodes.length > DRAWN ? null : h('text', { x, y }, number),
      );
    }),
  );
}

export function nodesTable(view: View): Child {
  const heads: readonly (readonly [string, string])[] = [
    ['Node', 'name'],
    ['Reaches', 'reach'],
    ['Leads', 'number wide'],
    ['Increments/s', 'number'],
    ['Reads/s', 'number wide'],
    ['99th percentile', 'number wide'],
    ['Disk flush', 'number wide'],
  ];
  return h(
    'table',
    {},
    h(
      'thead',
      {},
      h(
        'tr',
        {},
        heads.map(([head, kind]) => h('th', { class: kind, scope: 'col' }, head)),
      ),
    ),
    h(
      'tbody',
      {},
      view.nodes.map((node) => row(node, view)),
    ),
  );
}

function row(node: NodeView, view: View): Child {
  const { number, address, isOwn, state, status, rates } = node;
  const figures: readonly (readonly [string, string])[] = [
    [status === null ? '–' : count(status.led), 'number wide'],
    [rates === null ? '–' : count(rates.increments), 'number'],
    [rates === null ? '–' : count(rates.reads), 'number wide'],
    [time(rates?.p99 ?? null).join(' '), 'number wide'],
    [time(rates?.flush ?? null).join(' '), 'number wide'],
  ];
  return h(
    'tr',
    { class: state === 'up' ? null : 'bad' },
    h(
      'th',
      { class: 'name', scope: 'row' },
      h('span', { class: 'number' }, number),
      isOwn ? h('span', {}, address) : linkTo(address),
    ),
    h('td', {}, reach(node, view)),
    figures.map(([text, kind]) => h('td', { class: kind }, text)),
  );
}

function reach({ number, state, since }: NodeView, { links, nodes }: View): Child {
  if (state === 'down') return `does not answer${since === null ? '' : ` for ${ago(since)}`}`;
  if (nodes.length === 1) return 'itself';
  const lost = links.filter((link) => link.state === 'down' && (link.from === number || link.to === number));
  if (lost.length === 0) return 'all';
  const others = lost.map(({ from, to }) => (from === number ? to : from));
  const cuts = lost.filter((_, place) => nodes[(others[place] ?? 0) - 1]?.state !== 'down');
  const latest = Math.max(...cuts.map((link) => link.since ?? 0));
  return `all but ${others.join(', ')}${cuts.length === 0 ? '' : ` for ${ago(latest)}`}`;
}

/** How far a change of the nodes is; null if none is under way. */
export function membership({ told: { own }, nodes }: View): Child {
  const behind = nodes.filter(({ carriedOver }) => carriedOver < 1);
  const leaving = own.leavers.filter(({ drained }) => !drained);
  if (behind.length === 0 && leaving.length === 0) return null;
  return h(
    'section',
    { class: 'change' },
    h('h2', {}, 'The nodes are changing'),
    behind.map(({ number, carriedOver }) =>
      h(
        'label',
        {},
        h('span', {}, `Node ${number}`),
        h('progress', { value: carriedOver, max: 1 }),
        h('span', { class: 'number' }, `${Math.floor(100 * carriedOver)} %`),
      ),
    ),
    behind.length === 0
      ? null
      : h('p', {}, 'A bar shows the share of the counters that the node has taken over.'),
    leaving.map(({ address }) =>
      h('p', {}, `${address} was removed. Let it run: some of its increments are not counted yet.`),
    ),
  );
}

export function imprint({ told: { own } }: View): Child {
  const { version, epoch, node } = own;
  return [
    `Quorate ${version}, as ${node ?? 'a node without a config'} sees it. Epoch ${epoch}, ${counters(own.counters)}. `,
    ['/status', '/metrics', '/openapi.json'].map((path) => [h('a', { href: path }, path), ' ']),
  ];
}
