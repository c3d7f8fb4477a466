/** The counterexample for each rule of docs/internals/state-machine.md, "Recovery". Each title starts with the rule's number. */
import test from 'ava';
import { MAX_ALL_OR_NOTHING, MAX_NAME_BYTES, ticks } from '../../../src/base/limits.ts';
import type { Snapshot } from '../../../src/consensus/store/store.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { ERASE } from '../../../src/counter/ops/erase.ts';
import { GET } from '../../../src/counter/ops/get.ts';
import { isUnchanged, observed } from '../../../src/counter/ops/if-unchanged.ts';
import { NOTHING } from '../../../src/counter/value.ts';
import { allOrNothing } from '../../../src/service/api/all-or-nothing.ts';
import type { AllOrNothing, Execute, Request } from '../../../src/service/api/execute.ts';
import { plainKey } from '../../../src/service/api/keys.ts';
import { backupOf } from '../../../src/service/backup/export.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { concerns, TestCluster, typeOf } from '../../consensus/engine/test-cluster.ts';
import { snapshotOf } from '../../consensus/store/memory-store.ts';
import { readSnapshot } from '../../simulation/snapshot.ts';
import { ApiCluster, all, faulty, keyed, part } from './cluster.ts';

const [MINUTE, DAY] = [60_000, 86_400_000];
const order = {
  ...all('order', part('x', 1n, { max: 2n }), part('y', 1n)),
  key: plainKey('order', 2 * MINUTE),
};
const [NONE, ALL] = [
  ['0+0', '0+0'],
  ['1+0', '1+0'],
];
const ABORTED = { type: 'none', cause: { result: { type: 'hold ended' } } };
const MISMATCH = { type: 'none', cause: { result: { type: 'hold mismatch' } } };

/** Runs a request whose coordinator loses these operations. */
function abandon(api: ApiCluster, lost: readonly string[], request = order): ApiCluster {
  api.run(request, faulty(api, Object.fromEntries(lost.map((step) => [step, 'request lost']))));
  api.cluster.settle();
  return api;
}

function afterTenSeconds(api: ApiCluster): string[] {
  api.cluster.tick(ticks(10_000));
  return api.counters('x', 'y');
}

/** Starts a coordinator on node b. The returned function lets its next operation happen. */
function paused(api: ApiCluster, request: AllOrNothing = order): () => void {
  const queue: (() => void)[] = [];
  const execute: Execute = (one, done) => queue.push(() => done(api.run(one, api.executeAt('b'))));
  allOrNothing(execute, request, () => {});
  return () => queue.shift()?.();
}

/** Sets the time, and gives the nodes long enough to purge, but not to recover. */
function purgeAt({ cluster }: ApiCluster, time: number): void {
  cluster.setTime(time);
  cluster.tick(ticks(1_000));
}

function backupIn(snapshot: Snapshot, self: string | null = null): string[] {
  const { records } = backupOf(snapshot, { self, now: 0, isSynchronized: true });
  return [...records].flatMap((one) => {
    if (one === null || 'removed' in one || one.name === 'first') return [];
    return isEntry(one)
      ? `${one.name} ${one.hold?.status}`
      : `${one.name}=${one.value}${one.holds ? ' held' : ''}`;
  });
}

const BACKUP_OF_ALL = ['x=1', 'y=1', 'x committed', 'y committed'];

for (const [lost, expected, retry, backup] of [
  [['hold y'], NONE, ABORTED, []],
  [['commit-hold y'], ALL, { type: 'all' }, BACKUP_OF_ALL],
  [['commit-hold x', 'commit-hold y'], ALL, { type: 'all' }, BACKUP_OF_ALL],
] as const) {
  test(`1: a request finishes without a retry after losing ${lost}, and its coordinator`, (t) => {
    const api = abandon(new ApiCluster(), lost);
    api.cluster.crash('a', 'b', 'c');
    api.cluster.connect(['a', 'c']);
    t.deepEqual(afterTenSeconds(api), [...expected]);
    t.like(api.run(order), retry);
  });

  test(`11: an export finishes a request that lost ${lost}`, (t) => {
    const { disk } = abandon(new ApiCluster(), lost).cluster.testNode('c');
    for (const self of [null, 'c']) t.deepEqual(backupIn(snapshotOf(disk), self), [...backup]);
  });
}

test('1: a hold that arrives after recovery has started loses', (t) => {
  const api = new ApiCluster();
  const step = paused(api);
  step();
  afterTenSeconds(api);
  for (const _ of [1, 2, 3]) step();
  t.deepEqual(afterTenSeconds(api), NONE);
});

test('1: a missing reply decides nothing', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold x']);
  const release = api.cluster.delay((_from, _to, message) => concerns(message, 'y'));
  api.cluster.tick(ticks(10_000));
  t.deepEqual(api.counters('x'), ['0+1']);
  release();
  t.deepEqual(afterTenSeconds(api), ALL);
});

test('1: requests that use the same key on different counters are recovered concurrently', (t) => {
  const api = new ApiCluster();
  const names = Array.from({ length: 60 }, (_, at) => `x${at}`);
  for (const name of names) {
    const request = all('invoice-12', part(name, 1n), part(`${name}/y`, 1n));
    api.run(request, faulty(api, { [`commit-hold ${name}`]: 'request lost' }));
  }
  afterTenSeconds(api);
  t.deepEqual(new Set(api.counters(...names)), new Set(['1+0']));
});

test('1: a request with the most and longest names is recovered', (t) => {
  const names = Array.from({ length: MAX_ALL_OR_NOTHING }, (_, at) => `${at}`.padEnd(MAX_NAME_BYTES, '.'));
  const api = abandon(
    new ApiCluster(),
    names.map((name) => `commit-hold ${name}`),
    all('long', ...names.map((name) => part(name, 1n))),
  );
  afterTenSeconds(api);
  t.deepEqual(new Set(api.counters(...names)), new Set(['1+0']));
});

test('2: a full store does not stop recovery', (t) => {
  const api = abandon(new ApiCluster(TestCluster.led(['a', 'b', 'c'], { maxEntries: 1 })), ['hold y']);
  t.deepEqual(afterTenSeconds(api), NONE);
});

test('2: an amount is either in the value that a delete returns, or counted after it', (t) => {
  for (const amount of [5n, -5n]) {
    const api = abandon(
      new ApiCluster(),
      ['commit-hold x'],
      all('move', part('x', amount), part('y', -amount)),
    );
    const deleted = api.run({ type: 'operations', counter: 'x', operations: [int64Add(1n), DELETE] });
    t.like(deleted, {
      replies: [{ type: 'applied' }, { result: { applied: -1n, value: { total: 0n, exists: false } } }],
    });
    t.deepEqual(afterTenSeconds(api), [`${amount}+0`, `${-amount}+0`]);
  }
});

test('2: a counter that was deleted while it was held still expires', (t) => {
  const bucket = { type: 'bucket', count: 1n, length: MINUTE, max: 5n } as const;
  for (const bounds of [
    { expiry: { type: 'lifetime', time: MINUTE } },
    { expiry: { type: 'idle', time: MINUTE } },
    { limits: [bucket] },
  ] as const)
    for (const lost of ['commit-hold x', 'hold y']) {
      const api = abandon(new ApiCluster(), [lost], all('order', part('x', 1n, bounds), part('y', 1n)));
      api.run({ type: 'operations', counter: 'x', operations: [DELETE] });
      afterTenSeconds(api);
      purgeAt(api, DAY);
      t.like(api.run({ type: 'operations', counter: 'x', operations: [GET] }), {
        replies: [{ result: { value: NOTHING } }],
      });
    }
});

test('2: a hold whose counter was erased commits without counting', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold x']);
  api.run({ type: 'operations', counter: 'x', operations: [ERASE, int64Add(2n)] });
  t.deepEqual(afterTenSeconds(api), ['2+0', '1+0']);
  t.like(api.run(order), { type: 'all' });
});

test('3: an unfinished hold keeps its capacity, however long it waits', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold x']);
  api.cluster.setTime(30 * DAY);
  t.like(api.run(all('rival', part('x', 2n, { max: 2n }))), { type: 'none' });
  t.deepEqual(afterTenSeconds(api), ALL);
});

test('3: a hold is recovered even if the horizon has passed it', (t) => {
  const api = abandon(new ApiCluster(), ['hold y']);
  for (const { core, disk } of api.cluster.nodes.values())
    core.receive('a', [], { ...disk.shared.acks, horizon: DAY });
  api.cluster.setTime(2 * DAY);
  t.deepEqual(afterTenSeconds(api), NONE);
});

test('3: a node that missed the outcome of a hold, and its purge, does not recover it again', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold x', 'commit-hold y']);
  const { cluster } = api;
  cluster.isolate('c');
  afterTenSeconds(api);
  // This evicts the outcomes from the counters' states, where a catch-up would find them.
  for (const counter of ['x', 'y']) cluster.testNode('a').core.apply(counter, int64Add(0n), () => {});
  purgeAt(api, DAY);
  t.is(cluster.testNode('c').store.unfinished().size, 2);
  t.is(cluster.testNode('a').disk.entries.size, 0);
  // Without a restart, the holds would be overdue at once, and the node would fence them before it has caught up.
  cluster.crash('c');
  cluster.connectAll();
  cluster.settle();
  cluster.isolate('b');
  t.deepEqual(afterTenSeconds(api), ALL);
  t.is(cluster.testNode('c').disk.entries.size, 0);
});

test('4: a commit outlives its retention while another part is unfinished', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold y']);
  const { core, disk } = api.cluster.testNode('a');
  purgeAt(api, DAY);
  t.like(core.stats, { unfinishedAge: DAY, purgedEntries: 0 });
  t.deepEqual(afterTenSeconds(api), ALL);
  t.like(core.stats, { unfinishedAge: 0, recovered: 1 });
  purgeAt(api, 2 * DAY);
  t.is(disk.entries.size, 0);
});

test('4: a node that missed an unfinished hold does not raise the horizon', (t) => {
  const api = new ApiCluster();
  api.run(keyed('z', int64Add(1n), plainKey('other', 10 * MINUTE)));
  api.cluster.settle();
  api.cluster.isolate('c');
  abandon(api, ['commit-hold y']);
  purgeAt(api, DAY);
  api.cluster.connectAll();
  t.deepEqual(afterTenSeconds(api), ALL);
});

test("5: a paused coordinator does not commit a hold of the key's next use", (t) => {
  const api = new ApiCluster();
  const step = paused(api);
  for (const _ of [1, 2]) step();
  afterTenSeconds(api);
  purgeAt(api, DAY);
  abandon(api, ['hold y']);
  step();
  t.deepEqual(afterTenSeconds(api), ALL);
});

test('6: an entry does not expire during a retry', (t) => {
  const api = abandon(new ApiCluster(), []);
  api.cluster.setTime(3 * MINUTE - 1);
  const step = paused(api);
  for (const _ of [1, 2]) step();
  purgeAt(api, 3 * MINUTE + 1);
  abandon(api, ['hold y']);
  step();
  t.deepEqual(afterTenSeconds(api), ALL);
});

for (const [when, added] of [
  ['has room', 0n],
  ['is full', 1n],
] as const) {
  test(`7: a key that has expired on only one counter is a mismatch if that counter ${when}`, (t) => {
    const api = abandon(new ApiCluster(), []);
    api.run({ type: 'sum', counter: 'x', amount: added });
    api.cluster.setTime(100_000);
    api.run({ ...order, parts: [part('y', 1n)] });
    purgeAt(api, 200_000);
    for (const _ of [1, 2]) t.like(api.run(order), MISMATCH);
    t.deepEqual(api.counters('x', 'y'), [`${1n + added}+0`, '1+0']);
  });
}

test('8: requests for different counters do not share a hold', (t) => {
  const api = abandon(new ApiCluster(), ['hold y']);
  t.like(api.run({ ...order, parts: order.parts.with(1, part('z', 1n)) }), MISMATCH);
  t.deepEqual(afterTenSeconds(api), NONE);
});

test('9: a snapshot includes a hold that was chosen in a per-register ballot', (t) => {
  const api = new ApiCluster();
  const { cluster } = api;
  const { core, disk } = cluster.testNode('c');
  const release = cluster.delay((_from, _to, { type }) => type === 'readPageReply');
  const isDelayed = cluster.isLost;
  cluster.isLost = (from, to, message) =>
    isDelayed(from, to, message) || (from === 'b' && ['learn', 'chosen'].includes(typeOf(message)));
  let backup: string[] = [];
  readSnapshot(core, disk, (reply) => {
    if (reply.type === 'snapshot') backup = backupIn(reply.snapshot);
  });
  cluster.quiet();
  const step = paused(api);
  step();
  cluster.disconnect('a', 'b');
  step();
  cluster.connect(['a', 'b']);
  for (const _ of [1, 2]) step();
  cluster.tick(10);
  release();
  afterTenSeconds(api);
  t.deepEqual(backup, BACKUP_OF_ALL);
});

test('11: an import waits for the requests that are unfinished', (t) => {
  const api = abandon(new ApiCluster(), ['commit-hold y']);
  const { core } = api.cluster.testNode('c');
  const replies: unknown[] = [];
  core.raiseHorizon(DAY, ({ type }) => replies.push(type, core.peek('y')?.total));
  afterTenSeconds(api);
  t.deepEqual(replies, ['survey', 1n]);
});

const perWeek = (max: bigint) => ({ limits: [{ type: 'window', max, length: 7 * DAY } as const] });
const call = (key: string, user: string): Request =>
  all(key, part('org', 1n, perWeek(5n)), part(user, 1n, perWeek(1n)));

test('a user who is over their own limit takes no capacity from their colleagues', (t) => {
  const api = new ApiCluster();
  api.run(call('first', 'greedy'));
  for (let at = 0; at < 32; at += 1) api.executeAt('a')(call(`retry ${at}`, 'greedy'), () => {});
  t.like(api.run(call('other', 'colleague')), { type: 'all' });
  t.deepEqual(api.counters('org'), ['2+0']);
});

/** Leaves an unfinished hold on x, which expires after being idle for `time` milliseconds. */
function withIdleTtl(time: number): ApiCluster {
  const api = new ApiCluster();
  const parts = [part('x', 1n, { expiry: { type: 'idle', time } }), part('y', 1n)];
  api.run(all('earlier', ...parts));
  return abandon(api, ['hold y'], all('order', ...parts));
}

test('3: GT and LT compare with the TTL that clients see, although an unfinished hold never expires', (t) => {
  const expiry = { type: 'in', time: DAY, keepsFirst: false } as const;
  for (const [condition, type] of [
    ['sooner', 'counted'],
    ['later', 'not met'],
  ] as const) {
    const operations = [{ type: 'expire', expiry, only: [condition] }] as const;
    t.like(withIdleTtl(MINUTE).run({ type: 'operations', counter: 'x', operations }), {
      replies: [{ result: { type } }],
    });
  }
});

test('3: an unfinished hold does not hide a change of the TTL from a script', (t) => {
  const stateWith = (time: number) => withIdleTtl(time).cluster.testNode('a').core.peek('x') ?? NOTHING;
  t.false(isUnchanged(stateWith(DAY), observed(stateWith(MINUTE))));
});
