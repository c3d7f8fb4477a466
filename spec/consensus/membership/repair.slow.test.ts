/** A damaged node replaces itself: the real admission, bootstrap and reconfiguration, on stores in memory. */

import { randomUUID } from 'node:crypto';
import test from 'ava';
import { diagnose } from '../../../dashboard/health.ts';
import { Model } from '../../../dashboard/model.ts';
import { firstMembership } from '../../../src/consensus/cluster/membership.ts';
import { INVITATION_PATH, QUERY_PATH } from '../../../src/consensus/transport/peer-routes.ts';
import { until } from '../../until.ts';
import { cut, heal, type Machine, machines } from './machines.ts';

const membershipOf = ({ service }: Machine) => service?.node.membership;
const votersOf = (machine: Machine) => membershipOf(machine)?.configuration.voters.map(({ id }) => id);

async function repaired(machine: Machine): Promise<void> {
  await machine.says('/readyz', /^200 ready, \d of \d nodes can be reached\n/);
  await machine.says('/counter/a/consistent_value', /^200/);
}

/** Asks `peer` to replace the store `id`, once that store's link is down. */
async function askToRepair(peer: Machine, id: string): Promise<string> {
  await peer.until('the link is down', () => !peer.service?.node.core?.status.alive.has(id));
  return peer.ask(QUERY_PATH, JSON.stringify({ type: 'repair', id }));
}

async function headlineAt(machine: Machine): Promise<string> {
  const status = JSON.parse((await machine.ask('/dashboard/nodes')).slice('200 '.length));
  const [{ headline, advice }] = diagnose(new Model().update(status, 0));
  return `${headline}. ${advice}`;
}

test('each of three nodes replaces itself in turn, and the old IDs are forgotten', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (const [index, machine] of [c, a, b].entries()) {
    await machine.damage();
    await machine.start();
    await repaired(machine);
    t.is(await machine.ask('/counter/a', '1'), `200 ${6 + index}`);
    for (const one of [a, b, c]) await one.says('/readyz', /^200 ready, 3 of 3 nodes can be reached\n/);
  }
  t.like(membershipOf(b)?.configuration, { epoch: 4, leavers: [] });
  t.is(await b.ask('/counter/a/consistent_value?nodes=all'), '200 8');
});

test('a damaged founder that no peer has met says how to join', async (t) => {
  const [a, b, c] = await machines(t, 0);
  cut(c, a, b);
  for (const machine of [a, b, c]) await machine.configure([a, b, c]);
  await c.damage();
  heal(a, b, c);
  await c.start();
  await a.until('it gives advice', () => /never met .* move both of its data directories/.exec(c.log));
  c.predecessor = undefined;
  await c.startOn();
  await t.notThrowsAsync(repaired(c));
});

test('a store with pending increments stays a departing node', async (t) => {
  const [a, b, c] = await machines(t, 3);
  cut(c, a, b);
  await c.says('/readyz', /no majority/);
  t.regex(await c.ask('/counter/a', '100'), /^202/);
  await c.damage();
  heal(a, b, c);
  await c.start();
  await repaired(c);
  t.deepEqual(membershipOf(c)?.configuration.leavers, [{ address: c.address, id: c.predecessor?.id }]);
});

test('a store that is behind what its peers have seen stays a departing node', async (t) => {
  const [a, b, c] = await machines(t, 3);
  const { identity } = c.disk;
  for (const { service } of [a, b])
    await a.until('it has reported', () => service?.node.core?.status.instanceOf(identity)?.position);
  await c.damage();
  c.predecessor = { id: identity, directory: 'n.damaged', drainedAt: 0 };
  await c.start();
  await repaired(c);
  t.deepEqual(membershipOf(c)?.configuration.leavers, [{ address: c.address, id: identity }]);
});

test('a repair waits for a majority', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await b.stop();
  await c.damage();
  await c.start();
  await c.says('/readyz', /^503 .*found damage.*The last attempt to rejoin failed: cannot reach a majority/);
  t.is(membershipOf(a)?.configuration.epoch, 1);
  await b.start();
  await repaired(c);
  t.is(await c.ask('/counter/a/consistent_value'), '200 5');
});

test('two damaged nodes reject a posted list, and the survivor names the commands of a restore', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await a.stop();
  for (const machine of [b, c]) await machine.damage();
  for (const machine of [b, c]) await machine.start();
  for (const machine of [b, c])
    t.regex(await machine.configure([a, b, c]), /^409 .*found damage.*quorate restore/);
  t.regex(await b.ask('/counter/a/consistent_value'), /^503/);
  t.regex(await headlineAt(b), /^This node found damage/);
  await a.start();
  const headline = await a.until('the survivor knows', async () => {
    const found = await headlineAt(a);
    return found.includes('damaged') ? found : null;
  });
  t.regex(headline, /^The cluster needs a restore: 2 of 3 nodes are damaged.*export --data.*quorate restore/);
});

test('damaged nodes accept a restore', async (t) => {
  const [a, b, c] = await machines(t, 3);
  for (const machine of [a, b, c]) await machine.damage();
  for (const machine of [a, b, c]) await machine.start();
  t.regex(await a.configure([a, b, c], { backup: 'a'.repeat(64) }), /^200/);
  for (const machine of [b, c]) await machine.says('/config', /"restore"/);
});

test("a damaged node doesn't take its own restored cluster for a new restore", async (t) => {
  const [a, b, c] = await machines(t, 0);
  await c.damage();
  await c.start();
  const addresses = [a, b, c].map(({ address }) => address).sort();
  const { cluster, backup, configuration, moves, drained } = firstMembership(
    '',
    a.address,
    addresses,
    'a'.repeat(64),
  );
  const stores = { [c.address]: [c.predecessor?.id] };
  const invitation = { address: c.address, cluster, backup, configuration, moves, drained, stores };
  t.regex(await c.ask(INVITATION_PATH, JSON.stringify(invitation)), /^409 .*found damage/);
  t.is(membershipOf(c), null);
});

test('a repair leaves alone another node whose disk is only unmounted', async (t) => {
  const [a, , , d, e] = await machines(t, 5);
  const unmounted = d.disk;
  await d.startOn();
  await e.damage();
  await e.start();
  await repaired(e);
  t.true(votersOf(e)?.includes(unmounted.identity));
  await d.startOn(unmounted);
  await a.says('/readyz', /5 of 5/);
});

test('the query of a stranger evicts no member, whether it is running, stopped or empty', async (t) => {
  const [a, , c] = await machines(t, 3);
  const { identity: id } = c.disk;
  t.regex(await a.ask(QUERY_PATH, JSON.stringify({ type: 'repair', id })), /is still running/);
  t.regex(await askToRepair(a, randomUUID()), /is not a voter/);
  await c.stop();
  t.regex(await askToRepair(a, id), /did not confirm/);
  await c.startOn();
  t.regex(await askToRepair(a, id), /did not confirm/);
  t.is(membershipOf(a)?.configuration.epoch, 1);
});

test('the replacement of another store cannot evict the voter at its address', async (t) => {
  const [a, , c, d] = await machines(t, 3);
  const { identity: id } = c.disk;
  await c.damage();
  // As if the volume of another damaged node had been mounted here.
  c.predecessor = { id: d.disk.identity, directory: 'n.damaged', drainedAt: null };
  await c.start();
  t.regex(await askToRepair(a, id), /did not confirm/);
  t.is(membershipOf(a)?.configuration.epoch, 1);
});

test('a damaged departing node stays out', async (t) => {
  const [a, b, c, d] = await machines(t, 4);
  await d.damage();
  t.regex(await a.configure([a, b, c]), /^200/);
  await d.start();
  await d.says('/readyz', /The last attempt to rejoin failed: .* is not a voter/);
  t.is(membershipOf(a)?.configuration.epoch, 2);
});

test("an operator's change at the same time replaces the node once", async (t) => {
  const [a, b, c, d] = await machines(t, 3);
  await c.damage();
  await c.start();
  await a.until('the change succeeds', async () => (await b.configure([a, b, c, d])).startsWith('200'));
  await repaired(c);
  t.deepEqual(votersOf(b)?.toSorted(), [a, b, c, d].map(({ disk }) => disk.identity).sort());
  t.is(await c.ask('/counter/a/consistent_value'), '200 5');
});

const STEPS: Record<string, (damaged: Machine, peers: readonly Machine[]) => unknown> = {
  'it is rejected': ({ service }) => service?.node.admission.rejection ?? service?.node.membership,
  'a peer has voted': (_, peers) =>
    peers.some(
      (peer) =>
        membershipOf(peer)?.next.vote ||
        peer.disk.membership?.next.vote ||
        membershipOf(peer)?.configuration.epoch === 2,
    ),
  'the change is chosen': (_, peers) => peers.some(({ disk }) => disk.membership?.configuration.epoch === 2),
  'it is invited': ({ disk }) => disk.membership,
};

for (const [step, isReached] of Object.entries(STEPS))
  for (const who of ['the damaged node', 'every node'])
    test(`a repair finishes if ${who} restarts once ${step}`, async (t) => {
      const [a, b, c] = await machines(t, 3);
      await c.damage();
      await c.start();
      await until(() => Boolean(isReached(c, [a, b])));
      const restarted = who === 'every node' ? [a, b, c] : [c];
      await Promise.all(restarted.map((machine) => machine.stop()));
      for (const machine of restarted) await machine.start();
      await repaired(c);
      t.is(await c.ask('/counter/a', '1'), '200 6');
      t.is(membershipOf(c)?.configuration.epoch, 2);
    });
