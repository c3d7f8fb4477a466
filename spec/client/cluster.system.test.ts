import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { OutOfBounds, Quorate, Unknown } from '../../clients/js/src/quorate.ts';
import { eventually, ProcessCluster } from '../../testbed/cluster/processes.ts';

const CALLERS = 40;
const CALLS_EACH = 25;
const SEATS = 300;

const cluster = await ProcessCluster.start(3);
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);

test('forty clients that share one limit get exactly that limit, and no call fails', async (t) => {
  const limits = [{ max: 500, window: '1h' }];
  const clients = Array.from(
    { length: 40 },
    () => new Quorate({ nodes, timeout: 60_000, attemptTimeout: 60_000 }),
  );
  const statuses = clients.flatMap((quorate) =>
    Array.from({ length: 16 }, () =>
      quorate.add('shared', 1, { limits }).then(
        () => 'counted',
        ({ code }) => code,
      ),
    ),
  );
  t.deepEqual((await Promise.all(statuses)).sort(), [
    ...Array(500).fill('counted'),
    ...Array(140).fill('quota-exceeded'),
  ]);
  t.is(await clients[0]?.reset('shared'), 500n);
});

test('once a batch has found the leader, concurrent writes go there', async (t) => {
  const asked = new Set<string>();
  const spy: typeof fetch = (url, options) => {
    asked.add(new URL(String(url)).origin);
    return fetch(url, options);
  };
  const quorate = new Quorate({ nodes, timeout: 60_000, attemptTimeout: 60_000, fetch: spy });
  await eventually('only the leader is asked', async () => {
    asked.clear();
    await Promise.all(Array.from({ length: 30 }, (_, at) => quorate.delete(`gone ${at}`)));
    const [node] = cluster.nodes.filter(({ url }) => asked.has(url));
    return (
      (asked.size === 1 && JSON.parse((await node?.request('GET', '/status'))?.body ?? '{}').isLeader) || null
    );
  });
  t.pass();
});

test('a job that could not start during an outage does not keep its capacity', async (t) => {
  const [quorate, other] = [new Quorate({ nodes, timeout: 1_000 }), new Quorate({ nodes, timeout: 60_000 })];
  const slot = { max: 1, ttl: '1h' } as const;
  const frozen = cluster.nodes.slice(1);
  for (const node of frozen) node.signal('SIGSTOP');
  await t.throwsAsync(
    quorate.withHold('slots', 1, slot, () => t.fail()),
    { instanceOf: Unknown },
  );
  for (const node of frozen) node.signal('SIGCONT');
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  await eventually('another job runs', () => other.withHold('slots', 1, slot, () => true).catch(() => null));
  t.is(await other.reset('slots'), 1n);
});

test('counters match the acknowledged writes when a node is killed under load', async (t) => {
  let asked = '';
  const spy: typeof fetch = (url, options) => {
    if (String(url).endsWith('/clicks')) asked = String(url);
    return fetch(url, options);
  };
  const clients = [0, 1].map(() => new Quorate({ nodes, timeout: 60_000, fetch: spy }));
  let acknowledged = 0;
  let killed: Promise<number | null> = Promise.resolve(0);
  const values: bigint[] = [];
  const totals = { seats: 0n, rejected: 0, unknown: 0 };
  const callers = Array.from({ length: CALLERS }, async (_, caller) => {
    const quorate = clients[caller % clients.length] as Quorate;
    for (let call = 0; call < CALLS_EACH; call += 1) {
      values.push((await quorate.add('clicks', 1)).value);
      acknowledged += 1;
      // Kill the node that the clients try first.
      if (acknowledged === (CALLERS * CALLS_EACH) / 4)
        killed = cluster.nodes.find(({ url }) => asked.startsWith(`${url}/`))?.stop('SIGKILL') ?? killed;
      await quorate.add('seats', 1, { max: SEATS }).then(
        ({ applied }) => {
          totals.seats += applied;
        },
        (error: unknown) => {
          if (error instanceof OutOfBounds) totals.rejected += 1;
          else if (error instanceof Unknown) totals.unknown += 1;
          else throw error;
        },
      );
    }
  });
  const watching = untilValue(clients[0] as Quorate, 'clicks', BigInt(CALLERS * CALLS_EACH));
  await Promise.all(callers);
  t.is(await killed, null, 'the node was killed by a signal');
  const all = CALLERS * CALLS_EACH;
  t.deepEqual(
    values.sort((one, other) => Number(one - other)),
    Array.from({ length: all }, (_, index) => BigInt(index + 1)),
  );
  const [quorate] = clients as [Quorate];
  t.is(await quorate.consistentValue('clicks'), BigInt(all));
  t.deepEqual(totals, { seats: BigInt(SEATS), rejected: all - SEATS, unknown: 0 });
  t.is(await quorate.consistentValue('seats'), BigInt(SEATS));
  const seen = await watching;
  t.deepEqual(
    seen,
    seen.toSorted((one, other) => Number(one - other)),
  );
  // A list is a local read, so it may lag briefly.
  const expected = ['clicks 1000', 'seats 300'];
  await eventually('the list is current', async () => {
    const listed: string[] = [];
    for await (const { name, value } of quorate.list()) listed.push(`${name} ${value}`);
    return isDeepStrictEqual(listed, expected) ? true : null;
  });
});

/** Collects the values from a watch until the counter reaches `last`. */
async function untilValue(quorate: Quorate, name: string, last: bigint): Promise<bigint[]> {
  const seen: bigint[] = [];
  for await (const { value } of quorate.watch(name)) {
    seen.push(value);
    if (value === last) break;
  }
  return seen;
}
