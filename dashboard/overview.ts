/** The cluster's health, and the nodes with their links. */
import { type Child, h } from './dom.ts';
import { ago, bytes, count, plural, time } from './format.ts';
import { backupSummary, type Finding, THRESHOLDS } from './health.ts';
import { type LinkView, type NodeView, roleOf, type View } from './model.ts';

/** Above this many nodes, the diagram shows only the links that are down or relayed. */
const MAX_DRAWN_NODES = 12;

/** Large clusters can have the same finding for every node. */
const MAX_MINOR_FINDINGS = 4;

export const SEVERITIES = { healthy: 'Healthy', warning: 'Warning', critical: 'Critical' } as const;

function banner(
  { severity, headline }: Pick<Finding, 'severity' | 'headline'>,
  ...body: readonly Child[]
): Child {
  return h(
    'div',
    { class: 'banner' },
    h('div', {}, h('h1', {}, headline), h('p', { class: 'severity' }, SEVERITIES[severity])),
    body,
  );
}

const whatToDo = (advice: Child) => h('p', { class: 'advice' }, h('b', {}, 'What to do: '), advice);

export function health({ cluster, nodes }: View, [first, ...rest]: readonly [Finding, ...Finding[]]): Child {
  if (nodes.length === 0 && cluster.own.rejectedBy === undefined && !cluster.own.awaitsRepair) {
    const command = `curl -d '{"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}' ${location.origin}/config`;
    return banner(
      first,
      whatToDo([
        'To create a cluster, send the addresses of all nodes to any one of them: ',
        h('code', {}, command),
      ]),
      h(
        'p',
        {},
        'To bring back a lost cluster from its backups instead, run ',
        h('code', {}, 'quorate restore'),
        '.',
      ),
    );
  }
  const minor = rest
    .slice(0, MAX_MINOR_FINDINGS)
    .map(({ headline, advice }) => h('li', {}, h('b', {}, `${headline}. `), advice));
  const more = rest.length > minor.length ? h('li', {}, `And ${rest.length - minor.length} more.`) : null;
  return banner(
    first,
    h('p', {}, first.detail),
    first.advice === null ? null : whatToDo(first.advice),
    rest.length === 0 ? null : h('ul', {}, minor, more),
  );
}

/** Replaces `health` while the serving node's status can't be loaded. `view` is the last one that could. */
export function lost(view: View | null, since: number, failure: string, status?: number): Child {
  if (status === 401)
    return banner(
      { severity: 'critical', headline: 'The token is no longer valid' },
      h('p', {}, 'The node is running, but the state of the cluster is unknown.'),
      whatToDo('Reload the page, and enter a valid token as the password.'),
    );
  const problem = status === undefined ? 'is not responding' : 'returned an error';
  const others = view?.nodes.filter(({ isOwn }) => !isOwn) ?? [];
  return banner(
    { severity: 'critical', headline: `${view?.cluster.own.node ?? 'The node'} ${problem}` },
    h(
      'p',
      {},
      `The state of the cluster is unknown: ${failure}. `,
      h('span', { 'aria-live': 'off' }, `The last update was ${ago(since)} ago.`),
    ),
    whatToDo([
      status === undefined
        ? 'Check that the node is running and that you can reach it. '
        : 'If this lasts, check its log. ',
      others.length === 0
        ? null
        : [
            'Try another node: ',
            others.map(({ address }, index) => [index === 0 ? null : ', ', linkTo(address)]),
          ],
    ]),
  );
}

/** Links to a node's dashboard. The default port is 7777. */
function linkTo(address: string): Child {
  const hasPort = /^\[.*\]:\d+$|^[^:]+:\d+$/.test(address);
  const host = hasPort || !address.includes(':') ? address : `[${address}]`;
  return h('a', { href: `${location.protocol}//${hasPort ? host : `${host}:7777`}/` }, address);
}

export function diagram({ nodes, links }: View): Child {
  const position = (number: number) => {
    const angle = (2 * Math.PI * (number - 1)) / nodes.length - Math.PI / 2;
    const radius = nodes.length === 1 ? 0 : 74;
    return { x: 100 + radius * Math.cos(angle), y: 100 + radius * Math.sin(angle) };
  };
  const size = nodes.length > MAX_DRAWN_NODES ? 7 : 17;
  const heights = nodes.map(({ number }) => position(number).y);
  const [top, bottom] = [Math.min(...heights) - size - 2, Math.max(...heights) + size + 2];
  const shown = links.filter(
    ({ state }) => nodes.length <= MAX_DRAWN_NODES || state === 'down' || state === 'relayed',
  );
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
      const [a, b] = [position(from), position(to)];
      // Don't highlight the links of a node that is itself down.
      const kind = isDown(from) || isDown(to) ? 'unknown' : state;
      return h('line', { class: `link ${kind}`, x1: a.x, y1: a.y, x2: b.x, y2: b.y });
    }),
    nodes.map(({ number, state, isOwn, address }) => {
      const { x, y } = position(number);
      return h(
        'g',
        { class: `node ${state.replace(' ', '-')}${isOwn ? ' own' : ''}` },
        h('title', {}, address),
        h('circle', { cx: x, cy: y, r: size }),
        nodes.length > MAX_DRAWN_NODES ? null : h('text', { x, y }, number),
      );
    }),
  );
}

/** The table of the nodes, and the age of their latest backup. */
export function nodesSection(view: View): Child {
  return [nodesTable(view), h('p', { class: 'hint' }, `Backups: ${backupSummary(view)}`)];
}

function nodesTable(view: View): Child {
  const headings: readonly (readonly [string, string])[] = [
    ['Node', 'name'],
    ['Reaches', 'reach'],
    ['Role', 'wide'],
    ['Counted/s', 'number'],
    ['p99 latency', 'number wide'],
    ['Disk flush', 'number wide'],
    ['Disk used', 'number wide'],
    ['Disk free', 'number'],
    ['Version', 'number wide'],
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
        headings.map(([heading, kind]) => h('th', { class: kind, scope: 'col' }, heading)),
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
  const free = status?.disk.free ?? null;
  const figures: readonly (readonly [Child, string])[] = [
    [status === null ? '–' : roleOf(status), 'wide'],
    [rates === null ? '–' : count(rates.counted), 'number'],
    [time(rates?.p99 ?? null).join(' '), 'number wide'],
    [time(rates?.flush ?? null).join(' '), 'number wide'],
    [bytes(status?.disk.used ?? null), 'number wide'],
    [bytes(free), free !== null && free < THRESHOLDS.QuorateDiskAlmostFull ? 'number bad' : 'number'],
    [
      status === null ? '–' : h('span', { title: status.version }, status.version.replace(/\+.*/, '')),
      'number wide',
    ],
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
    h('td', { class: 'reach' }, reach(node, view)),
    figures.map(([text, kind]) => h('td', { class: kind }, text)),
  );
}

function reach({ number, state, since, rejection }: NodeView, { links, nodes }: View): Child {
  if (rejection !== null) return 'rejected';
  if (state === 'down') return `unreachable${since === null ? '' : ` for ${ago(since)}`}`;
  if (nodes.length === 1) return 'itself';
  const own = links.filter(({ from, to }) => from === number || to === number);
  const peerOf = ({ from, to }: LinkView) => (from === number ? to : from);
  const relayed = own.filter((link) => link.state === 'relayed').map(peerOf);
  const notes = `${relayed.length === 0 ? '' : ` (${relayed.join(', ')} by relay)`}${state === 'slow' ? ', slowly' : ''}`;
  const down = own.filter((link) => link.state === 'down');
  if (down.length === 0) return `all${notes}`;
  const others = down.map(peerOf);
  const brokenLinks = down.filter((_, index) => nodes[(others[index] ?? 0) - 1]?.state !== 'down');
  const latest = Math.max(...brokenLinks.map((link) => link.since ?? 0));
  return `all but ${others.join(', ')}${brokenLinks.length === 0 ? '' : ` for ${ago(latest)}`}${notes}`;
}

/** The progress of a membership change, or null if none is in progress. */
export function membership({ nodes }: View): Child {
  const behind = nodes.filter(({ carriedOver }) => carriedOver < 1);
  if (behind.length === 0) return null;
  return h(
    'section',
    { class: 'change' },
    h('h2', {}, 'Membership change in progress'),
    behind.map(({ number, carriedOver }) =>
      h(
        'label',
        {},
        h('span', {}, `Node ${number}`),
        h('progress', { value: carriedOver, max: 1 }),
        h('span', { class: 'number' }, `${Math.floor(100 * carriedOver)}%`),
      ),
    ),
    h('p', {}, 'Each bar shows how many of the counters the node has transferred.'),
  );
}

export function footer({ cluster: { own } }: View): Child {
  const { version, epoch, node } = own;
  return [
    `Quorate ${version}, as seen from ${node ?? 'an unconfigured node'}. Epoch ${epoch}, ${plural(own.records, 'record')} on disk. `,
    ['/status', '/metrics', '/docs'].map((path) => [h('a', { href: path }, path), ' ']),
  ];
}
