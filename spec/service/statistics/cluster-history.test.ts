import test from 'ava';
import { mergeHistories } from '../../../dashboard/history.ts';
import { MalformedError } from '../../../src/base/bytes.ts';
import { HISTORY_INTERVAL_MS } from '../../../src/base/limits.ts';
import { PEER_MESSAGES } from '../../../src/service/api/peer-messages.ts';
import { ClusterHistory, type HistoryPeers } from '../../../src/service/statistics/cluster-history.ts';
import { ActivityHistory, HISTORY_MS } from '../../../src/service/statistics/history.ts';
import { FakeClock } from '../../fake-clock.ts';

const NONE = { counted: 0, pending: 0, rejected: 0, failed: 0, reads: 0, decided: 0, decidedSeconds: 0 };

/** Three nodes that share 30 writes per second among those that are running. Their clocks are minutes apart. */
function cluster() {
  const [clock, wall] = [new FakeClock({ now: 0 }), { offset: 0 }];
  const sent = { messages: 0 };
  const nodes = new Map<string, { own: ActivityHistory; shared: ClusterHistory; counted: number }>();
  const peersOf = (id: string): HistoryPeers => ({
    alive: () => new Set([...nodes.keys()].filter((other) => other !== id)),
    sendApplicationMessage(to, message) {
      sent.messages += 1;
      nodes.get(to)?.shared.receive(id, message);
    },
  });
  const start = (id: string) => {
    const own = new ActivityHistory();
    nodes.set(id, { own, shared: new ClusterHistory(own, clock), counted: 0 });
    for (const [other, { shared }] of nodes) if (other !== id) shared.linkUp(id);
  };
  const run = (intervals: number, writes = 60) => {
    for (let left = intervals; left > 0; left -= 1) {
      clock.advance(HISTORY_INTERVAL_MS);
      for (const [id, node] of nodes) {
        node.counted += writes / nodes.size;
        node.own.add(clock.wall() + wall.offset + 60_000 * id.charCodeAt(0), {
          ...NONE,
          counted: node.counted,
        });
        node.shared.share(peersOf(id));
      }
    }
  };
  const chartAt = (id: string) =>
    mergeHistories(
      { intervalMs: HISTORY_INTERVAL_MS, nodes: nodes.get(id)?.shared.all ?? [] },
      clock.wall(),
    ).map(({ counted }) => counted);
  for (const id of 'abc') start(id);
  return { wall, sent, nodes, start, run, chartAt };
}

test('the chart keeps the traffic of a node that is down, and of one that has restarted', (t) => {
  const { nodes, start, run, chartAt } = cluster();
  run(3);
  nodes.delete('c');
  run(3);
  t.deepEqual(chartAt('a'), Array(5).fill(30));
  start('a');
  run(1);
  start('c');
  run(2);
  for (const id of 'abc') t.deepEqual(chartAt(id), Array(8).fill(30), id);
});

test('idle nodes send nothing, not even to a node that has restarted', (t) => {
  const { sent, start, run, chartAt } = cluster();
  run(3, 0);
  start('a');
  run(3, 0);
  t.is(sent.messages, 0);
  t.deepEqual(chartAt('b'), Array(5).fill(0));
});

test('an interval with any kind of request is sent', (t) => {
  for (const kind of ['counted', 'pending', 'rejected', 'failed', 'reads']) {
    const own = new ActivityHistory();
    own.add(0, { ...NONE, [kind]: 1 });
    const sent: string[] = [];
    new ClusterHistory(own, new FakeClock()).share({
      alive: () => new Set(['b']),
      sendApplicationMessage: (to) => void sent.push(to),
    });
    t.deepEqual(sent, ['b'], kind);
  }
});

test('the chart of a restarted node shows idle intervals as zero, and nothing from long ago', (t) => {
  const { start, run, chartAt } = cluster();
  run(1);
  run(HISTORY_MS / HISTORY_INTERVAL_MS - 1, 0);
  run(2);
  run(2, 0);
  run(1);
  run(1, 0);
  start('a');
  run(2, 0);
  t.deepEqual(chartAt('a').slice(-7), [30, 30, 0, 0, 30, 0, 0]);
  t.is(chartAt('a').filter((rate) => rate > 0).length, 3);
});

test('after a partition, a node sends its history to two peers per interval, and no history of a node that is back', (t) => {
  const { nodes, start, run } = cluster();
  for (const id of 'defg') start(id);
  run(10);
  const shared = nodes.get('a')?.shared as ClusterHistory;
  const alive = new Set(['b', 'c']);
  const sent: string[] = [];
  const peers: HistoryPeers = {
    alive: () => alive,
    sendApplicationMessage(to, { payload }) {
      const { about, samples } = JSON.parse(payload.toString());
      if (samples.length > 1) sent.push(`${to}: ${about}`);
    },
  };
  for (const id of 'defg') {
    alive.add(id);
    shared.linkUp(id);
  }
  t.deepEqual(sent, []);
  for (const ids of ['de', 'fg', '']) {
    shared.share(peers);
    t.deepEqual(
      sent.splice(0).sort(),
      [...ids].flatMap((id) => [`${id}: receiver`, `${id}: sender`]),
    );
  }
});

test('a node that is gone is forgotten, and the others keep a bounded number of samples', (t) => {
  const { nodes, run } = cluster();
  run(1);
  nodes.delete('c');
  run(HISTORY_MS / HISTORY_INTERVAL_MS + 2);
  t.deepEqual(
    nodes.get('a')?.shared.all.map(({ samples }) => samples.length),
    [300, 300],
  );
});

test('after the clocks are set back, the chart shows the new samples', (t) => {
  const { wall, run, chartAt } = cluster();
  run(3);
  wall.offset = -3_600_000;
  run(2);
  t.deepEqual(chartAt('a'), [30]);
});

test('a message that is not a history is malformed', (t) => {
  const message = { kind: PEER_MESSAGES.requestCounts, payload: Buffer.from('{"about":"sender"}') };
  t.throws(() => new ClusterHistory(new ActivityHistory(), new FakeClock()).receive('a', message), {
    instanceOf: MalformedError,
  });
});
