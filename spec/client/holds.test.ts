import test, { type ExecutionContext } from 'ava';
import {
  type FailedCommit,
  HoldEnded,
  Mismatch,
  NotCounted,
  OutOfBounds,
  Unknown,
} from '../../clients/js/src/quorate.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';

async function start(t: ExecutionContext) {
  const cluster = await FakeCluster.start(t, 2);
  const failures: (FailedCommit & { code: string })[] = [];
  const quorate = clientOf(t, cluster.urls, {
    onCommitFailed: (commit, { code }) => failures.push({ ...commit, code }),
  });
  const pass = (milliseconds: number) => {
    cluster.now += milliseconds;
  };
  /** A counter's value and the amount that it holds. */
  const usage = async (name: string) => {
    const { value, held } = await quorate.quota(name, { max: 0 });
    return [value, held];
  };
  return { cluster, quorate, pass, usage, failures };
}

const HOUR = 3_600_000;

test('a hold reserves its amount until it is committed, for less, the same or more', async (t) => {
  const { cluster, quorate } = await start(t);
  const hold = await quorate.hold('c', 40, { max: 100, id: 'job/7 ä' });
  t.like(hold, { name: 'c', id: 'job/7 ä', status: 'held', amount: 40n, value: 0n, held: 40n });
  t.true(Number(hold.expiresAt) >= cluster.now + 60_000);
  await t.throwsAsync(quorate.hold('c', 61, { max: 100 }), { instanceOf: OutOfBounds });
  t.like(await quorate.commit(hold, 32), { status: 'committed', amount: 32n, value: 32n, held: 0n });
  t.like(await quorate.commit(await quorate.hold('c', 8, { max: 100 })), { value: 40n });
  t.like(await quorate.commit(await quorate.hold('c', 8, { max: 100 }), 10), { value: 50n });

  const sameHold = { name: 'c', id: 'job/7 ä' };
  t.like(await quorate.commit(sameHold, 32), { value: 50n });
  await t.throwsAsync(quorate.commit(sameHold, 33), { instanceOf: Mismatch, code: 'hold-mismatch' });
  t.like(await t.throwsAsync(quorate.void(sameHold), { instanceOf: HoldEnded }), { status: 'committed' });
});

test('a late commit counts if it still fits, or if it is forced', async (t) => {
  const { quorate, pass } = await start(t);
  const place = () => quorate.hold('c', 4, { max: 10, ttl: '5s' });
  const [first, second] = [await place(), await place()];
  pass(10_000);
  await quorate.add('c', 5, { max: 10 });
  t.like(await quorate.commit(first), { value: 9n });
  await t.throwsAsync(quorate.commit(second), { instanceOf: OutOfBounds });
  t.like(await quorate.commit(second, undefined, { force: true }), { value: 13n });
});

test('a hold can be extended, voided and read', async (t) => {
  const { quorate, pass } = await start(t);
  const [kept, expired] = [await quorate.hold('c', 1), await quorate.hold('c', 2)];
  await quorate.extend(kept, '2h');
  pass(HOUR);
  t.like(await quorate.getHold(kept), { status: 'held', held: 1n });
  t.like(await quorate.getHold(expired), { status: 'expired' });
  t.like(await t.throwsAsync(quorate.extend(expired), { instanceOf: HoldEnded }), { status: 'expired' });
  t.like(await quorate.void(kept), { status: 'voided', value: 0n, held: 0n });
  t.like(await t.throwsAsync(quorate.hold('c', 1, { id: kept.id })), { name: 'HoldEnded', status: 'voided' });
  const missing = { name: 'c', id: 'missing' };
  t.is(await quorate.getHold(missing), null);
  await t.throwsAsync(quorate.extend(missing), { instanceOf: NotCounted, code: 'hold-not-found' });
});

test("a hold's retention also applies to its later changes", async (t) => {
  const { quorate, pass } = await start(t);
  const hold = await quorate.commit(
    await quorate.extend(await quorate.hold('c', 1, { retention: '5m' }), '2m'),
  );
  t.not(await quorate.getHold(hold), null);
  pass(HOUR);
  t.is(await quorate.getHold(hold), null);
});

test('a hold and its commit count once if the first attempt of each is not confirmed', async (t) => {
  const { cluster, quorate, usage } = await start(t);
  cluster.fault = () => (cluster.received.length % 2 === 1 ? 'unconfirmed' : null);
  await quorate.commit(await quorate.hold('c', 5, { max: 5 }));
  t.deepEqual([cluster.received.length, cluster.rows('c'), await usage('c')], [4, 1, [5n, 0n]]);
});

test('withHold returns the result, and commits the reported amount or else the whole hold', async (t) => {
  const { quorate, usage } = await start(t);
  const result = await quorate.withHold('c', 40, { max: 100 }, async ({ report }) => {
    t.deepEqual(await usage('c'), [0n, 40n]);
    report(32);
    return 'reply';
  });
  t.deepEqual([result, await usage('c')], ['reply', [32n, 0n]]);
  await quorate.withHold('c', 8, { max: 100 }, () => {});
  t.deepEqual(await usage('c'), [40n, 0n]);
  await t.throwsAsync(
    quorate.withHold('c', 61, { max: 100 }, () => t.fail()),
    { instanceOf: OutOfBounds },
  );
});

test('a report that comes too late to be committed is logged', async (t) => {
  const { quorate, usage } = await start(t);
  const [lines, { error }] = [[] as string[], console];
  console.error = (line) => lines.push(line);
  t.teardown(() => Object.assign(console, { error }));
  const report = await quorate.withHold('c', 40, {}, (holding) => holding.report);
  report(40);
  const both = await quorate.withHolds(BOTH, TO_BOTH, (holding) => {
    holding.report(3, 'org');
    return holding;
  });
  both.report(3, 'org');
  t.deepEqual(lines, []);
  for (const amount of [1, 2, 0.5]) report(amount);
  t.regex(lines.join('|'), /^quorate: report\(1\) for "c" was ignored, because the function had ended[^|]*$/);
  t.deepEqual(await usage('c'), [40n, 0n]);
});

test('withHold voids the hold if the function reports 0, or throws without a report', async (t) => {
  const { quorate, usage } = await start(t);
  const error = new Error('the model is down');
  const work = quorate.withHold('c', 40, {}, () => {
    throw error;
  });
  await t.throwsAsync(work, { is: error });
  await quorate.withHold('c', 40, {}, ({ report }) => report(0));
  t.deepEqual([await usage('c'), await quorate.get('c')], [[0n, 0n], null]);
});

test('if the function throws, the last report for each counter is committed', async (t) => {
  const { quorate, usage } = await start(t);
  const error = new Error('the stream was canceled');
  const one = quorate.withHold('c', 40, {}, ({ report }) => {
    report(5);
    report(7);
    throw error;
  });
  await t.throwsAsync(one, { is: error });
  t.deepEqual(await usage('c'), [7n, 0n]);
  const several = quorate.withHolds(BOTH, TO_BOTH, ({ report }) => {
    report(3, 'org');
    throw error;
  });
  await t.throwsAsync(several, { is: error });
  t.deepEqual(await usage('org'), [3n, 0n]);
  t.deepEqual(await usage('user'), [0n, 0n]);
});

for (const [what, amount, name] of [
  ['a fraction', 1.5],
  ['a missing amount', undefined as never],
  ['an amount with the wrong sign', -1],
  ['an amount of over 30 digits', 10n ** 30n],
  ['a misspelled name', 1, 'usr'],
] satisfies [string, number | bigint, string?][])
  test(`work that reports ${what} is charged its last valid report, or else its hold`, async (t) => {
    const { quorate, usage } = await start(t);
    const counters = ['user', 'org'].map((name) => ({ name, amount: 5 }));
    const work = quorate.withHolds(counters, {}, ({ report }) => {
      report(3, 'org');
      report(amount, name);
    });
    await t.throwsAsync(work, { name: 'QuorateError', code: 'invalid-argument' });
    t.deepEqual([...(await usage('user')), ...(await usage('org'))], [5n, 0n, 3n, 0n]);
  });

test('withHolds rejects an ambiguous report before it places a hold or runs the function', async (t) => {
  const { quorate, usage } = await start(t);
  const counters = [
    { name: 'tokens', amount: 8_000 },
    { name: 'calls', amount: 1 },
    { name: 'balance', amount: -8_000, min: -10_000 },
  ];
  for (const reportTo of [undefined, [], ['token'], 'tokens' as never, ['tokens', 'balance']]) {
    const work = quorate.withHolds(counters, reportTo ? { reportTo } : {}, () => t.fail());
    await t.throwsAsync(work, { instanceOf: NotCounted, code: 'invalid-argument', message: /reportTo/ });
  }
  t.deepEqual(await usage('tokens'), [0n, 0n]);
  await quorate.withHolds(counters, { reportTo: ['tokens'] }, ({ report }) => {
    report(-1_200, 'balance');
    report(1_200);
  });
  t.deepEqual(await Promise.all(counters.map(({ name }) => quorate.consistentValue(name))), [
    1_200n,
    1n,
    -1_200n,
  ]);
});

/** A counter that is full, and a client whose first requests are delayed, get a proxy's 429, or arrive. */
async function startFull(t: ExecutionContext, fates: ('delayed' | 'throttled' | 'sent')[]) {
  const { cluster, quorate, usage } = await start(t);
  await quorate.set('c', 5);
  const delayed: Parameters<typeof fetch>[] = [];
  const network: typeof fetch = async (...request) => {
    const fate = fates.shift() ?? 'sent';
    if (fate === 'sent') return fetch(...request);
    if (fate === 'throttled') return new Response('', { status: 429 });
    delayed.push(request);
    throw new Error('connection reset');
  };
  const client = clientOf(t, cluster.urls, {
    fetch: network,
  });
  return {
    hold: () => client.hold('c', 3, { max: 5, id: 'job' }),
    makeRoom: () => quorate.set('c', 0),
    /** Delivers the delayed requests, and returns the amount that is then held. */
    async deliver() {
      for (const request of delayed) await fetch(...request);
      return (await usage('c'))[1];
    },
  };
}

test('a delayed attempt cannot place a hold after the call threw OutOfBounds', async (t) => {
  const { hold, makeRoom, deliver } = await startFull(t, ['delayed']);
  await t.throwsAsync(hold(), { instanceOf: OutOfBounds });
  await makeRoom();
  t.is(await deliver(), 0n);
});

test('OutOfBounds also covers the delayed attempt of an earlier call with the same ID', async (t) => {
  const { hold, makeRoom, deliver } = await startFull(t, ['delayed', 'throttled']);
  await t.throwsAsync(hold(), { instanceOf: Unknown });
  await t.throwsAsync(hold(), { instanceOf: OutOfBounds });
  await makeRoom();
  t.is(await deliver(), 0n);
});

test('the ID of a rejected hold stays usable if every attempt got a response', async (t) => {
  const { hold, makeRoom } = await startFull(t, ['throttled']);
  await t.throwsAsync(hold());
  await t.throwsAsync(hold(), { instanceOf: OutOfBounds });
  await makeRoom();
  t.like(await hold(), { status: 'held' });
});

test('if a rejected hold cannot be voided, the outcome is unknown, and the next call finishes the void', async (t) => {
  const { hold, makeRoom, deliver } = await startFull(t, ['delayed', 'sent', 'delayed', 'throttled']);
  t.like(await t.throwsAsync(hold()), { name: 'Unknown', key: 'job' });
  await makeRoom();
  await t.throwsAsync(hold(), { instanceOf: HoldEnded });
  t.is(await deliver(), 0n);
});

test('withHold does not run the function again for an ID that is already committed', async (t) => {
  const { quorate } = await start(t);
  await quorate.withHold('c', 1, { id: 'job' }, () => {});
  const again = quorate.withHold('c', 1, { id: 'job' }, () => t.fail());
  t.like(await t.throwsAsync(again, { instanceOf: HoldEnded }), { status: 'committed' });
});

test('withHold gives a full TTL to a hold that an earlier call has placed with the same ID', async (t) => {
  const { quorate, pass } = await start(t);
  const hold = await quorate.hold('c', 1, { id: 'job' });
  pass(55_000);
  await quorate.withHold('c', 1, { id: 'job' }, async () => {
    pass(15_000);
    t.like(await quorate.getHold(hold), { status: 'held' });
  });
});

test('work is billed even if it exceeds its bounds, throws, or outlasts its hold', async (t) => {
  const { quorate, usage, pass } = await start(t);
  const work = quorate.withHold('c', 5, { max: 10 }, ({ report }) => {
    report(12);
    pass(HOUR / 2);
    throw new Error('canceled');
  });
  await t.throwsAsync(work, { message: 'canceled' });
  t.deepEqual(await usage('c'), [12n, 0n]);
});

test("a job's hold is remembered for an hour, unless the caller chose its ID or its retention", async (t) => {
  const { quorate, pass } = await start(t);
  const ids: string[] = [];
  for (const options of [{}, { id: 'job' }, { retention: '2h' }] as const)
    ids.push(await quorate.withHolds([{ name: 'c', amount: 1 }], options, ({ id }) => id));
  ids.push(await quorate.withHold('c', 1, {}, ({ id }) => id));
  const statuses = () =>
    Promise.all(ids.map(async (id) => (await quorate.getHold({ name: 'c', id }))?.status));
  pass(HOUR);
  t.deepEqual(await statuses(), Array(4).fill('committed'));
  pass(120_000);
  t.deepEqual(await statuses(), [undefined, 'committed', 'committed', undefined]);
});

const BOTH = [
  { name: 'user', amount: 4, max: 10 },
  { name: 'org', amount: 6, limits: [{ max: 10, window: '1m' }], rate: { count: 50, period: '1s' } },
];
const TO_BOTH = { reportTo: ['user', 'org'] };

test('addAll counts all amounts or none, and names the counter that rejected them', async (t) => {
  const { quorate, usage } = await start(t);
  t.like(await quorate.addAll(BOTH), [
    { name: 'user', value: 4n },
    { name: 'org', value: 6n },
  ]);
  const error = await t.throwsAsync(quorate.addAll(BOTH), { instanceOf: OutOfBounds });
  t.like(error, { counter: 'org', code: 'quota-exceeded', value: 6n, retryAfter: 60 });
  t.deepEqual(await usage('user'), [4n, 0n]);
});

test("addAll with a caller's key gets the same outcome from every retry", async (t) => {
  const { quorate, usage } = await start(t);
  for (let attempt = 0; attempt < 2; attempt += 1) {
    await quorate.addAll(BOTH, { key: 'première' });
    t.like(await t.throwsAsync(quorate.addAll(BOTH, { key: 'seconde' })), {
      name: 'OutOfBounds',
      counter: 'org',
    });
  }
  await t.throwsAsync(quorate.addAll(BOTH.slice(1), { key: 'première' }), { instanceOf: Mismatch });
  t.deepEqual(await usage('user'), [4n, 0n]);
});

test('addAll retries with the same key after a 520, which completes a partial result', async (t) => {
  const { cluster, quorate, usage } = await start(t);
  let failures = 2;
  cluster.fault = ({ name, step }) =>
    name === 'org' && step.type === 'commit-hold' && failures-- > 0 ? 'rejected' : null;
  await quorate.addAll(BOTH);
  t.deepEqual([failures, await usage('user'), await usage('org')], [-1, [4n, 0n], [6n, 0n]]);
});

test('when addAll gives up, the error has the key with which another client can complete it', async (t) => {
  const { cluster, quorate, usage } = await start(t);
  cluster.fault = ({ name, step }) => (name === 'org' && step.type === 'commit-hold' ? 'rejected' : null);
  let requests = 0;
  // The client gives up at the first permanent error.
  const once: typeof fetch = async (...request) =>
    requests++ === 0 ? fetch(...request) : new Response('', { status: 404 });
  const first = clientOf(t, cluster.urls, { fetch: once });
  const { key } = await t.throwsAsync(first.addAll(BOTH), { instanceOf: Unknown });
  t.deepEqual(
    [await usage('user'), await usage('org')],
    [
      [4n, 0n],
      [0n, 6n],
    ],
  );
  cluster.fault = () => null;
  await quorate.addAll(BOTH, { key: key ?? '' });
  t.deepEqual(
    [await usage('user'), await usage('org')],
    [
      [4n, 0n],
      [6n, 0n],
    ],
  );
});

test('holdAll places all holds or none, and each is finished on its own', async (t) => {
  const { quorate, usage } = await start(t);
  const holds = await quorate.holdAll(BOTH, { id: 'a+b ä', ttl: '5m' });
  t.like(holds, [
    { name: 'user', id: 'a+b ä', status: 'held', amount: 4n, held: 4n },
    { name: 'org', id: 'a+b ä', status: 'held', amount: 6n, held: 6n },
  ]);
  await t.throwsAsync(quorate.holdAll(BOTH), { instanceOf: OutOfBounds });
  for (const hold of holds) await (hold.name === 'user' ? quorate.commit(hold, 3) : quorate.void(hold));
  t.deepEqual(
    [await usage('user'), await usage('org')],
    [
      [3n, 0n],
      [0n, 0n],
    ],
  );
  await t.throwsAsync(quorate.holdAll(BOTH, { id: 'a+b ä', ttl: '5m' }), { instanceOf: HoldEnded });
});

test('withHolds commits the amount that is reported for all counters, or for one', async (t) => {
  const { quorate, usage } = await start(t);
  await quorate.withHolds(BOTH, TO_BOTH, ({ report }) => {
    report(2);
    report(3, 'org');
    t.throws(() => report(1, 'team'), { code: 'invalid-argument' });
  });
  t.deepEqual(
    [await usage('user'), await usage('org')],
    [
      [2n, 0n],
      [3n, 0n],
    ],
  );
});

test('if someone voids a hold of a running job, the others are committed, and the application is told', async (t) => {
  const { quorate, usage, failures } = await start(t);
  const { id } = await quorate.withHolds(BOTH, TO_BOTH, ({ id }) => quorate.void({ name: 'org', id }));
  t.deepEqual(await usage('user'), [4n, 0n]);
  t.like(failures, [{ name: 'org', id, amount: 6n, code: 'hold-ended' }]);
  t.is(failures.length, 1);
});
