import test from 'ava';
import { bytes, duration, escapeName } from '../../dashboard/format.ts';
import { diagnose, THRESHOLDS } from '../../dashboard/health.ts';
import { mergeHistories } from '../../dashboard/history.ts';
import { type ClusterStatus, Model, quantile } from '../../dashboard/model.ts';
import { troubleIn, troubleOfFigures } from '../../dashboard/trouble.ts';
import { LOW_DISK_SPACE_BYTES } from '../../src/app/node/health.ts';
import { statusOf } from '../../src/protocols/http/routes/status.ts';
import { UNRESERVED_KEYS } from '../../src/service/auth/access.ts';
import type { FailureCause } from '../../src/service/statistics/failures.ts';
import { Metrics } from '../../src/service/statistics/metrics.ts';
import { TestService } from '../app/node/test-service.ts';
import { FakeClock } from '../fake-clock.ts';

const ADDRESSES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;
type NodeNumber = 1 | 2 | 3;
const TIME = '2026-12-01T12:00:00.000Z';

/** The status of a node that can reach every peer except those in `lost`. */
function status(
  number: NodeNumber,
  lost: readonly NodeNumber[],
  metrics = new Metrics(new FakeClock()),
  uptime = 10,
): ClusterStatus['own'] {
  const nodes = ADDRESSES.map((address, index) => {
    const isLost = lost.some((one) => one === index + 1);
    const since = isLost ? { unreachableSince: TIME } : { reachableSince: TIME };
    return { address, id: `${index}`, carriedOver: 1, ...since };
  });
  const service = new TestService({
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
    ...diagnose(view)[0],
    states: view.nodes.map(({ state }) => state),
    links: view.links,
  };
}

test('a node that has no links, not even to itself, finds its own row', (t) => {
  t.like(new Model().update({ own: status(1, [1, 2, 3]), others: {} }, 0).nodes[0], { isOwn: true });
});

test('the summary reports unreachable nodes and broken links', (t) => {
  const [up, down, cutOff] = ['up', 'down', 'cut off'];
  t.like(viewOf([], [], []), { headline: 'All 3 nodes are connected', states: [up, up, up] });
  t.like(viewOf([3], [3], null), { headline: 'Node 3 is unreachable', states: [up, up, down] });
  t.like(viewOf([2, 3], null, null), {
    headline: 'No majority: 2 of 3 nodes are unreachable',
    states: [up, down, down],
  });
  t.like(viewOf([], [3], [2]), { headline: 'Nodes 2 and 3 cannot reach each other', states: [up, up, up] });
  // Node 1 can't reach node 3, but learns from node 2 that it is up.
  const cut = viewOf([3], [], null);
  t.like(cut, { headline: 'Nodes 1 and 3 cannot reach each other', states: [up, up, cutOff] });
  t.deepEqual(
    cut.links.map(({ from, to, state }) => `${from}-${to} ${state}`),
    ['1-2 up', '1-3 down', '2-3 up'],
  );
});

test("a policy's rates add up across the nodes, including one that has restarted", (t) => {
  const at = (number: NodeNumber, uptime: number, admitted: number, mode: 'shadow' | 'enforce') => ({
    ...status(number, [], new Metrics(new FakeClock()), uptime),
    decisions: [
      { policy: 'api', mode, admitted, rejected: 1, 'over-limit': 2 * admitted, unjudged: 3, conflicts: 4 },
    ],
  });
  const model = new Model();
  const update = (now: number, own: ClusterStatus['own'], second: ClusterStatus['own']) =>
    model.update({ own, others: { [ADDRESSES[1]]: second, [ADDRESSES[2]]: null } }, now).policies;
  update(0, at(1, 10, 100, 'shadow'), at(2, 50, 0, 'enforce'));
  t.deepEqual(update(1_000, at(1, 11, 110, 'shadow'), at(2, 51, 5, 'enforce')), [
    {
      name: 'api',
      modes: ['shadow', 'enforce'],
      rates: { admitted: 15, rejected: 0, 'over-limit': 30, unjudged: 0, conflicts: 0 },
      totals: { admitted: 115, rejected: 2, 'over-limit': 230, unjudged: 6, conflicts: 8 },
    },
  ]);
  const restarted = { ...at(2, 1, 3, 'shadow'), started: TIME };
  t.like(update(2_000, at(1, 12, 120, 'shadow'), restarted), [
    { modes: ['shadow'], rates: { admitted: 10 } },
  ]);
});

test('the summary reports an unconfigured node', (t) => {
  const own = { ...status(1, []), nodes: [] };
  t.is(diagnose(new Model().update({ own, others: {} }, 0))[0].headline, 'This node is not configured yet');
});

test('rates cover the last second and reset when the node restarts', (t) => {
  const model = new Model();
  const metrics = new Metrics(new FakeClock());
  const sample = (seconds: number, more = {}) => {
    const own = { ...status(1, [2, 3], metrics, seconds), ...more };
    return model.update({ own, others: {} }, 1_000 * seconds);
  };
  sample(0);
  metrics.http.changes.counted += 1_000;
  sample(1);
  metrics.http.changes.counted += 50;
  const { points, nodes } = sample(2, { decided: { count: 50, seconds: 0.2 } });
  t.like(points.at(-1), { counted: 50, reads: 0, latency: 0.004 });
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

test('a fault is a warning while the serving node has a majority, and critical without one', (t) => {
  t.like(viewOf([], [], []), { severity: 'healthy', advice: null });
  t.like(viewOf([], [3], [2]), { severity: 'warning' });
  const oneDown = viewOf([3], [3], null);
  t.is(oneDown.severity, 'warning');
  t.regex(oneDown.detail, /One more failure would stop all writes/);
  const outage = viewOf([2, 3], null, null);
  t.is(outage.severity, 'critical');
  t.regex(`${outage.advice}`, /^Restart or reconnect at least 1 of 10.0.0.2 and 10.0.0.3/);
});

test("a peer's disk, clock, keys, lag, files, claims and readiness each cause a warning", (t) => {
  const findings = (changes: Partial<ClusterStatus['own']>) => {
    const others = { [ADDRESSES[1]]: { ...status(2, []), ...changes }, [ADDRESSES[2]]: status(3, []) };
    const view = new Model().update({ own: status(1, []), others }, 0);
    return diagnose(view).map(({ severity, headline }) => `${severity}: ${headline}`);
  };
  for (const [changes, headline] of [
    [{ disk: { used: 1, free: 12e6, isFull: false } }, 'Node 2 has 12 MB of disk space left'],
    [{ clock: { isSynchronized: true, wallOffset: -3_000 } }, 'The clock of node 2 is 3.0 s behind'],
    [
      { clock: { isSynchronized: false, wallOffset: 0 } },
      'Writes with limits are failing: node 2 has no cluster time',
    ],
    [{ keys: { stored: 46, max: 100, purged: 0 } }, 'Node 2 stores 46 of at most 100 keys'],
    [{ policies: '0123456789abcdef' }, 'The nodes have different policies'],
    [{ policiesRejected: true }, 'Node 2 rejected its policy file'],
    [{ tokensRejected: true }, 'Node 2 rejected its token file'],
    [{ credentialsRejected: true }, 'Node 2 rejected its certificate, key or secret'],
    [{ claimedBy: '10.0.0.9' }, 'Node 2 is claimed by another cluster'],
    [{ commitLag: 61 }, 'Node 2 is lagging'],
    [{ ready: false }, 'Node 2 is not ready'],
  ] as const)
    t.deepEqual(findings(changes), [`warning: ${headline}`]);
  t.deepEqual(findings({ disk: { used: null, free: null, isFull: false } }), [
    'healthy: All 3 nodes are connected',
  ]);
  t.is(THRESHOLDS.QuorateDiskAlmostFull, LOW_DISK_SPACE_BYTES);
});

/** The findings at node 1, where `own` and `peer` change the status of nodes 1 and 2. With `lost`, node 3 is down. */
function findingsWith(own: object, peer: object, lost: readonly NodeNumber[] = []) {
  const others = {
    [ADDRESSES[1]]: { ...status(2, lost), ...peer },
    [ADDRESSES[2]]: lost.length > 0 ? null : status(3, []),
  };
  return diagnose(new Model().update({ own: { ...status(1, lost), ...own }, others }, 0));
}

function afterFailure(cause: FailureCause) {
  const metrics = new Metrics(new FakeClock());
  metrics.redis.recentFailures.add(cause, 3);
  return { recentFailures: status(1, [], metrics).recentFailures };
}

const FULL = { disk: { used: 1, free: 12e6, isFull: true } };

test('a full disk makes writes fail only if the other nodes are no majority', (t) => {
  t.like(findingsWith({}, FULL, []), [{ severity: 'warning', headline: 'The disk of node 2 is full' }]);
  t.regex(findingsWith({}, FULL, [3])[0].headline, /^Writes that need space .* node 2 has a full disk/);
});

test('what makes writes fail comes first, and nothing then says that they are being committed', (t) => {
  const noTime = { clock: { isSynchronized: false, wallOffset: 0 } };
  for (const [own, peer, expected] of [
    [noTime, noTime, /^critical: Writes with limits .* 2 of 3 nodes have no cluster time/],
    [{}, noTime, /^warning: Writes with limits .* node 2 has no cluster time/],
    [FULL, FULL, /^critical: Writes that need space .* 2 of 3 nodes have a full disk/],
    [{}, { isLeader: true, keys: { stored: 9, max: 9 } }, /^critical: Writes with new idempotency keys/],
    // Tokens without `assign` are rejected from here on, so such a cluster never reaches its limit.
    [
      {},
      { keys: { stored: UNRESERVED_KEYS * 200, max: 200 } },
      /^critical: Writes with new idempotency keys/,
    ],
    [afterFailure('too-many-keys'), noTime, /^critical: Writes with new idempotency keys/],
    [{ ready: false, restore: { complete: false } }, {}, /^critical: All requests .* restore/],
    [{}, afterFailure('plan-unknown'), /^warning: .* whose plan .* 10 seconds, 3 writes at node 2 failed/],
    [
      afterFailure('overloaded'),
      afterFailure('overloaded'),
      /^warning: .* overload.* 6 writes at 2 of 3 nodes/,
    ],
    [afterFailure('unavailable'), {}, /^warning: .*[Ss]ome writes are failing/],
    [{}, afterFailure('unconfirmed'), /^warning: .*[Ss]ome writes are failing/],
  ] as const)
    for (const lost of [[], [3]] as const) {
      const findings = findingsWith(own, peer, lost);
      const [{ severity, headline, detail }] = findings;
      t.regex(`${severity}: ${headline}. ${detail}`, expected);
      t.notRegex(JSON.stringify(findings), /being committed/);
    }
});

test('a missing policy comes first, and is not taken for an unknown plan', (t) => {
  for (const reason of [
    'this node lacks the policy "api", by which',
    'this node lacks a policy for customers',
  ]) {
    const lacking = { ...afterFailure('plan-unknown'), ready: false, reason };
    for (const findings of [findingsWith(lacking, {}), findingsWith({}, lacking)]) {
      t.regex(findings[0].headline, /^A policy that bills customers is missing on node/);
      t.notRegex(JSON.stringify(findings), /add the plan|is not ready/);
    }
  }
});

test('a node of version 2.0, which reports no recent failures, counts as healthy', (t) => {
  const old = { recentFailures: undefined };
  t.is(findingsWith(old, old)[0].severity, 'healthy');
  t.regex(findingsWith(old, afterFailure('unavailable'))[0].detail, /10 seconds, 3 writes at node 2/);
});

test('in an outage, pending increments are not counted as throughput and have no latency', (t) => {
  const model = new Model();
  const metrics = new Metrics(new FakeClock());
  const sample = (seconds: number) =>
    model.update(
      { own: { ...status(1, [2, 3], metrics, seconds), pending: 7 }, others: {} },
      1_000 * seconds,
    );
  sample(0);
  metrics.http.changes.recorded += 40;
  metrics.http.changes['not-counted'] += 2;
  metrics.http.changes.unknown += 1;
  metrics.http.changeTimes.add(0.002, 43);
  const { points, backlog } = sample(1);
  t.like(points.at(-1), { counted: 0, pending: 40, rejected: 0, failed: 3, latency: null, p99: null });
  t.is(backlog, 7);
});

test("the serving node's copy is stale unless it is ready and has a majority", (t) => {
  const troubleOf = (own: ClusterStatus['own'], failure: string | null = null) =>
    troubleIn(new Model().update({ own, others: {} }, 0), failure);
  const own = status(1, [3]);
  t.is(troubleOf(own), null);
  t.like(troubleOf({ ...status(1, [2, 3]), ready: true }), { isStale: true });
  t.like(troubleOf({ ...own, ready: false, reason: 'catching up' }), { isStale: true });
  t.like(troubleOf(own, 'the node is not responding'), { isStale: true });
  t.deepEqual(troubleOf({ ...own, clock: { ...own.clock, isSynchronized: false } }), {
    isStale: false,
    reason: 'Writes with limits are failing: node 1 has no cluster time.',
  });
});

test('figures that were loaded in an outage are still stale after it', (t) => {
  const outage = { isStale: true, reason: '' };
  t.is(troubleOfFigures(null, outage), outage);
  t.is(troubleOfFigures(outage, null), outage);
  t.is(troubleOfFigures(null, { isStale: false, reason: '' }), null);
});

const NONE = { counted: 0, pending: 0, rejected: 0, failed: 0, reads: 0 };

test("the nodes' histories are aligned by age and added up as rates", (t) => {
  const history = (
    ...samples: readonly (readonly [time: number, counted: number, latencyMs: number | null])[]
  ) => ({
    ageMs: 2_100,
    samples: samples.map(([time, counted, latencyMs]) => ({ ...NONE, time, counted, latencyMs })),
  });
  const own = history([2_000, 0, null], [4_003, 30, 1]);
  const nodes = [own, history([90_000, 10, 5]), { ...history([7_000, 8, null]), ageMs: 3_900 }];
  t.like(mergeHistories({ intervalMs: 2_000, nodes }, 500), [
    { at: -3_500, counted: 4, latency: null },
    { at: -1_500, counted: 20, latency: 0.002 },
  ]);
});

test('history fills only the times that the page did not observe', (t) => {
  const model = new Model();
  const sample = (at: number) =>
    model.update({ own: status(1, [2, 3], new Metrics(new FakeClock()), at / 1_000), others: {} }, at);
  for (const at of [0, 1_000, 1_200, 2_000]) sample(at);
  model.backfill([-2_000, 1_500, 6_000].map((at) => ({ ...NONE, at, latency: null, p99: null })));
  t.deepEqual(
    sample(9_000).points.map(({ at }) => at),
    [-2_000, 1_000, 2_000, 6_000, 9_000],
  );
});

test('sizes and durations use their largest units', (t) => {
  t.deepEqual([0, 1_500, 268e6, 2e15].map(bytes), ['0 B', '1.5 kB', '268 MB', '2000 TB']);
  t.deepEqual([0, 1, 60_000, 3_599_001, 90_061_000].map(duration), ['0 s', '1 s', '1 min', '1 h', '1 d 1 h']);
});

test('a name is shown with its invisible characters escaped', (t) => {
  for (const name of ['shop/a b', 'größe', '在庫', '😀']) t.is(escapeName(name), name);
  t.deepEqual(
    [' ', 'a ', 'a  b', 'a\nb', 'a\u00a0b', '\u202egnp.exe', '\u3164', '\u{e0041}'].map(escapeName),
    [
      '\\u0020',
      'a\\u0020',
      'a \\u0020b',
      'a\\nb',
      'a\\u00a0b',
      '\\u202egnp.exe',
      '\\u3164',
      '\\udb40\\udc41',
    ],
  );
});

test('without a majority, the advice is never to restart or replace a rejected node', (t) => {
  const advice = (...rejected: readonly string[]) => {
    const own = status(1, [2, 3]);
    const nodes = own.nodes.map((node) =>
      rejected.includes(node.address) ? { ...node, rejection: 'run: quorate members replace' } : node,
    );
    return `${diagnose(new Model().update({ own: { ...own, nodes }, others: {} }, 0))[0].advice}`;
  };
  t.regex(advice('10.0.0.3'), /^Restart or reconnect 10.0.0.2\. /);
  t.regex(advice('10.0.0.2', '10.0.0.3'), /^Restarting is not enough.*Recover from a lost majority/);
});

/** The view from node `asked`, when only node 1 reports `fault` about node 3. */
function viewWith(fault: object, asked: NodeNumber, silent?: NodeNumber) {
  const of = (number: NodeNumber) => {
    const { nodes, ...rest } = status(number, []);
    return {
      ...rest,
      nodes: nodes.map((node, at) => (number === 1 && at === 2 ? { ...node, ...fault } : node)),
    };
  };
  const others = ([1, 2, 3] as const).map((one) => [ADDRESSES[one - 1], one === silent ? null : of(one)]);
  return new Model().update({ own: of(asked), others: Object.fromEntries(others) }, 0);
}

test('every node names a relayed link, a slow node and a failing lookup', (t) => {
  for (const [fault, expected] of [
    [
      { via: '10.0.0.2' },
      /^Nodes 1 and 3 have a broken .* 10.0.0.1 and 10.0.0.3 \(relayed through 10.0.0.2\)/,
    ],
    [{ slow: true }, /^Node 3 is slow: .* disk .* 10.0.0.3/],
    [{ lookupError: 'ENOTFOUND' }, /^DNS lookups of 10.0.0.3 are failing: .* on 10.0.0.1: ENOTFOUND/],
  ] as const) {
    for (const asked of [1, 2, 3] as const) {
      const [{ headline, advice }, ...rest] = diagnose(viewWith(fault, asked));
      t.regex(`${headline}: ${advice}`, expected);
      t.deepEqual(rest, []);
    }
  }
});

test('a relayed or slow node that does not report its status is not shown as cut off', (t) => {
  t.is(viewWith({ via: '10.0.0.2' }, 1, 3).nodes[2]?.state, 'relayed');
  t.is(viewWith({ slow: true }, 1, 3).nodes[2]?.state, 'slow');
});
