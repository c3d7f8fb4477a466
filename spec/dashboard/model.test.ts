import test from 'ava';
import { Model, quantile, type Told, verdictOn } from '../../dashboard/model.ts';
import { Metrics } from '../../src/api/metrics.ts';
import { statusOf } from '../../src/http/status-routes.ts';
import { stubService } from '../http/harness.ts';

const ADDRESSES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;
type Place = 1 | 2 | 3;
const TIME = '2026-12-01T12:00:00.000Z';

/** What a node says that has links to all but `lost`. */
function status(place: Place, lost: readonly Place[], metrics = new Metrics(), uptime = 10): Told['own'] {
  const nodes = ADDRESSES.map((address, index) => {
    const isLost = lost.some((one) => one === index + 1);
    const since = isLost ? { unreachableSince: TIME } : { reachableSince: TIME };
    return { address, id: `${index}`, carriedOver: 1, ...since };
  });
  const service = stubService({
    self: ADDRESSES[place - 1] ?? null,
    configuration: () => ({ actors: ADDRESSES, epoch: 1, nodes, leavers: [] }),
  });
  return { ...statusOf(service, metrics), uptime };
}

/** What the page shows if the nodes do not reach each other as `lost` says; null if the first one gets no answer. */
function seen(...lost: readonly [readonly Place[], readonly Place[] | null, readonly Place[] | null]) {
  const [own, second, third] = lost;
  const others = {
    [ADDRESSES[1]]: second && status(2, second),
    [ADDRESSES[2]]: third && status(3, third),
  };
  const view = new Model().take({ own: status(1, own), others }, 0);
  return {
    headline: verdictOn(view).headline,
    states: view.nodes.map(({ state }) => state),
    links: view.links,
  };
}

test('the page says who reaches whom', (t) => {
  const [up, down, cutOff] = ['up', 'down', 'cut off'];
  t.like(seen([], [], []), { headline: 'All 3 nodes reach each other', states: [up, up, up] });
  t.like(seen([3], [3], null), { headline: 'Node 3 does not answer', states: [up, up, down] });
  t.like(seen([2, 3], null, null), { headline: '2 of 3 nodes do not answer', states: [up, down, down] });
  t.like(seen([], [3], [2]), { headline: 'Nodes 2 and 3 do not reach each other', states: [up, up, up] });
  // The second one knows of the third what the first one cannot ask.
  const cut = seen([3], [], null);
  t.like(cut, { headline: 'Nodes 1 and 3 do not reach each other', states: [up, up, cutOff] });
  t.deepEqual(
    cut.links.map(({ from, to, state }) => `${from}-${to} ${state}`),
    ['1-2 up', '1-3 down', '2-3 up'],
  );
});

test('a node without a config says so', (t) => {
  const own = { ...status(1, []), nodes: [] };
  t.is(verdictOn(new Model().take({ own, others: {} }, 0)).headline, 'This node has no config yet');
});

test('rates are those of the last second, and begin anew with the process', (t) => {
  const model = new Model();
  const metrics = new Metrics();
  const look = (seconds: number, more = {}) => {
    const own = { ...status(1, [2, 3], metrics, seconds), ...more };
    return model.take({ own, others: {} }, 1_000 * seconds);
  };
  look(0);
  metrics.http.changes.counted += 1_000;
  look(1);
  metrics.http.changes.counted += 50;
  metrics.http.changeTimes.add(0.004, 50);
  const { points, nodes } = look(2);
  t.like(points.at(-1), { increments: 50, reads: 0, median: 0.004 });
  t.like(nodes[0]?.rates, { increments: 50 });
  t.is(look(3, { started: 'later' }).nodes[0]?.rates?.increments, 0);
});

test('a quantile is interpolated within its bucket', (t) => {
  const bounds = [1, 2, 4];
  t.is(quantile(0.5, [0, 10, 10, 0], bounds), 2);
  t.is(quantile(0.75, [0, 10, 10, 0], bounds), 3);
  t.is(quantile(0.99, [0, 0, 0, 1], bounds), 4);
  t.is(quantile(0.5, [0, 0, 0, 0], bounds), null);
});
