import test from 'ava';
import { type ClusterStatus, healthOf, Model, quantile } from '../../dashboard/model.ts';
import { Metrics } from '../../src/api/metrics.ts';
import { statusOf } from '../../src/http/status-routes.ts';
import { stubService } from '../http/harness.ts';

const ADDRESSES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;
type NodeNumber = 1 | 2 | 3;
const TIME = '2026-12-01T12:00:00.000Z';

/** The status of a node that can reach every peer except those in `lost`. */
function status(
  number: NodeNumber,
  lost: readonly NodeNumber[],
  metrics = new Metrics(),
  uptime = 10,
): ClusterStatus['own'] {
  const nodes = ADDRESSES.map((address, index) => {
    const isLost = lost.some((one) => one === index + 1);
    const since = isLost ? { unreachableSince: TIME } : { reachableSince: TIME };
    return { address, id: `${index}`, carriedOver: 1, ...since };
  });
  const service = stubService({
    self: ADDRESSES[number - 1] ?? null,
    configuration: () => ({ actors: ADDRESSES, epoch: 1, nodes, leavers: [] }),
  });
  return { ...statusOf(service, metrics), uptime };
}

/** The view from node 1. Each argument lists a node's unreachable peers, or is null if that node doesn't respond. */
function viewOf(
  ...lost: readonly [readonly NodeNumber[], readonly NodeNumber[] | null, readonly NodeNumber[] | null]
) {
  const [own, second, third] = lost;
  const others = {
    [ADDRESSES[1]]: second && status(2, second),
    [ADDRESSES[2]]: third && status(3, third),
  };
  const view = new Model().update({ own: status(1, own), others }, 0);
  return {
    headline: healthOf(view).headline,
    states: view.nodes.map(({ state }) => state),
    links: view.links,
  };
}

test('the summary reports unreachable nodes and broken links', (t) => {
  const [up, down, cutOff] = ['up', 'down', 'cut off'];
  t.like(viewOf([], [], []), { headline: 'All 3 nodes are connected', states: [up, up, up] });
  t.like(viewOf([3], [3], null), { headline: 'Node 3 is unreachable', states: [up, up, down] });
  t.like(viewOf([2, 3], null, null), { headline: '2 of 3 nodes are unreachable', states: [up, down, down] });
  t.like(viewOf([], [3], [2]), { headline: 'Nodes 2 and 3 cannot reach each other', states: [up, up, up] });
  // Node 1 can't reach node 3, but learns from node 2 that it is up.
  const cut = viewOf([3], [], null);
  t.like(cut, { headline: 'Nodes 1 and 3 cannot reach each other', states: [up, up, cutOff] });
  t.deepEqual(
    cut.links.map(({ from, to, state }) => `${from}-${to} ${state}`),
    ['1-2 up', '1-3 down', '2-3 up'],
  );
});

test('the summary reports an unconfigured node', (t) => {
  const own = { ...status(1, []), nodes: [] };
  t.is(healthOf(new Model().update({ own, others: {} }, 0)).headline, 'This node is not configured yet');
});

test('rates cover the last second and reset when the node restarts', (t) => {
  const model = new Model();
  const metrics = new Metrics();
  const sample = (seconds: number, more = {}) => {
    const own = { ...status(1, [2, 3], metrics, seconds), ...more };
    return model.update({ own, others: {} }, 1_000 * seconds);
  };
  sample(0);
  metrics.http.changes.counted += 1_000;
  sample(1);
  metrics.http.changes.counted += 50;
  metrics.http.changeTimes.add(0.004, 50);
  const { points, nodes } = sample(2);
  t.like(points.at(-1), { increments: 50, reads: 0, median: 0.004 });
  t.like(nodes[0]?.rates, { increments: 50 });
  t.is(sample(3, { started: 'later' }).nodes[0]?.rates?.increments, 0);
});

test('a quantile is interpolated within its bucket', (t) => {
  const bounds = [1, 2, 4];
  t.is(quantile(0.5, [0, 10, 10, 0], bounds), 2);
  t.is(quantile(0.75, [0, 10, 10, 0], bounds), 3);
  t.is(quantile(0.99, [0, 0, 0, 1], bounds), 4);
  t.is(quantile(0.5, [0, 0, 0, 0], bounds), null);
});
