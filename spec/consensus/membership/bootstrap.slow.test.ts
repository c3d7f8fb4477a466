/** A 202 on a healthy network could be missing from the next linearizable read at another node. */
import test, { type ExecutionContext } from 'ava';
import { ISOLATION_GRACE_TICKS } from '../../../src/app/node/cluster-node.ts';
import type { Membership } from '../../../src/consensus/cluster/membership.ts';
import { dials } from '../../../src/consensus/transport/hello.ts';
import { cut, type Machine, machines } from './machines.ts';

test('the first increments of a new cluster wait for its links', async (t) => {
  const [a, b, c] = await machines(t, 0);
  const add = async (node: typeof a) => {
    await node.configure([a, b, c]);
    return (await node.ask('/counter/a', '1')).slice(0, 3);
  };
  t.deepEqual(await Promise.all([a, b, c].map(add)), ['200', '200', '200']);
});

test('so does the first increment after a restart, unless no majority responds', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await c.startOn(c.disk);
  t.is(await c.ask('/counter/a', '1'), '200 6');
  cut(c, a, b);
  await c.startOn(c.disk);
  c.freeze();
  t.is(await c.ask('/counter/a', '1'), '202 recorded');
});

test('a node that has had a majority no longer waits for one', async (t) => {
  const [a, b, c] = await machines(t, 3);
  c.service?.tick();
  c.freeze();
  cut(c, a, b);
  await c.says('/readyz', /no majority/);
  t.is(await c.ask('/counter/a', '1'), '202 recorded');
});

test('the node that restarts first waits for its links once a majority has sent hellos', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (const node of [a, b, c]) await node.stop();
  await a.start();
  a.freeze();
  for (let tick = 0; tick < ISOLATION_GRACE_TICKS; tick += 1) a.service?.tick();
  await b.start();
  b.freeze();
  const result = new Promise<string>((resolve) => {
    a.service?.execute({ type: 'sum', counter: 'a', amount: 1n }, ({ type }) => resolve(type));
  });
  // Without ticks, neither node dials.
  await a.says('/readyz', /no majority/);
  for (const node of [a, b]) node.thaw();
  t.is(await result, 'counted');
});

test('a node that was configured before its peers started contacts the first one at once', async (t) => {
  const [a, b, c] = await machines(t, 0);
  for (const node of [b, c]) await node.stop();
  a.freeze();
  await a.configure([a, b, c]);
  t.regex(await a.ask('/counter/a', '1'), /^503 .*no peer has responded/);
  await b.start();
  b.freeze();
  await b.configure([a, b, c]);
  await a.says('/readyz', /^(?!.*no peer has responded)/s);
});

/** Records the addresses that the node contacts from now on. No hello is sent, so no peer responds. */
function contactsOf({ service }: Machine): string[] {
  const contacts: string[] = [];
  const greet = async (_: Membership, addresses: readonly string[]) => {
    contacts.push(...addresses);
    return [];
  };
  Object.assign(service?.node ?? {}, { greet });
  return contacts;
}

test('it contacts only the other members of its own cluster, and each of them once', async (t) => {
  const [a, b, c, d] = await machines(t, 0);
  for (const node of [b, c]) await node.stop();
  a.freeze();
  await a.configure([a, b, c]);
  const contacts = contactsOf(a);
  const membership = a.service?.node.membership as Membership;
  const helloFrom = (from: Machine, cluster = membership.cluster) =>
    d.service?.node.greet(
      {
        ...membership,
        cluster,
        address: from.address,
        initialAddress: from.address,
        self: from.disk.identity,
      },
      [a.address],
    );
  await helloFrom(b, [a.address, b.address]);
  await helloFrom(d);
  t.deepEqual(contacts, []);
  // A process that runs on a copy of its data greets it under its own address.
  await helloFrom(a);
  t.deepEqual(contacts, []);
  for (const from of [c, c]) await helloFrom(from);
  t.deepEqual(contacts, [c.address]);
});

test('the hello of a node that has lost its data is no reason to wait for links', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (const node of [a, b, c]) await node.stop();
  await a.start();
  a.freeze();
  await b.startOn();
  await b.configure([a, b, c]);
  t.is(await a.ask('/counter/a', '1'), '202 recorded');
});

test('nor is a first hello, once the node has had a majority', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await b.stop();
  await c.startOn(c.disk);
  await c.says('/readyz', /2 of 3/);
  c.service?.tick();
  c.freeze();
  await a.stop();
  await c.says('/readyz', /no majority/);
  const contacts = contactsOf(c);
  await b.start();
  b.freeze();
  t.is(await c.ask('/counter/a', '1'), '202 recorded');
  t.deepEqual(contacts, []);
});

test('a first list that has one node under two addresses is rejected', async (t) => {
  const [a, b, c] = await machines(t, 0);
  for (const twice of [a, b]) {
    const response = await a.configure([a, b, `localhost:${twice.port}`]);
    t.regex(response, new RegExp(`^400 ${twice.address} and localhost:${twice.port} are the same node`));
  }
  for (const node of [a, b]) t.regex(await node.ask('/readyz'), /not configured/);
  t.regex(await a.configure([a, b, c]), /^200 /);
});

/** Restarts the node that the others dial, while `count` of them are frozen: they respond to its hello, but don't dial. */
async function restartBefore(t: ExecutionContext, count: number) {
  const all = await machines(t, 3);
  const peers = all.slice(0, 3).sort((a, b) => (dials(a.address, b.address) ? -1 : 1));
  const node = peers.pop() as Machine;
  // The node needs the leader to catch up.
  const leader = peers[0]?.address ?? null;
  await node.until('the leader moves', async () => (await node.service?.moveLeader(leader)) === null);
  const late = peers.slice(-count);
  for (const peer of late) peer.freeze();
  await node.startOn(node.disk);
  node.freeze();
  return { node, late };
}

test('a restarted node is not ready while stopping its only linked peer would cost the majority', async (t) => {
  const { node, late } = await restartBefore(t, 1);
  await node.says('/counters', /^200/);
  t.regex(await node.ask('/readyz'), /^503 this node is connecting to 127/);
  for (const peer of late) peer.thaw();
  await node.says('/readyz', /^200 ready, 3 of 3/);
  for (const peer of late) await peer.stop();
  await node.says('/readyz', /^200 ready, 2 of 3/);
});

test('a peer that responds but never connects delays readiness only briefly', async (t) => {
  const { node } = await restartBefore(t, 1);
  node.thaw();
  await t.notThrowsAsync(node.says('/readyz', /^200/));
});
