/** Available stock and lists of holds, through the client and the CLI. */

import test from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { quorate as cli } from '../../testbed/cluster/quorate.ts';
import { fullTest } from '../extent.ts';
import { cluster } from '../shared-cluster.ts';

const nodes = cluster.nodes.map(({ url }) => url);
const quorate = new Quorate({ nodes, timeout: 60_000 });
const CART = { min: 0, ttl: '1h' } as const;

test('the holds on a page add up to its held amount while carts come and go', async (t) => {
  await quorate.set('busy', 1_000_000);
  let carts = 0;
  const shop = async () => {
    while (carts++ < 700) {
      const hold = await quorate.hold('busy', -1 - (carts % 7), CART);
      if (carts % 3 === 0) await quorate.resize(await quorate.extend(hold, '2h'), -9);
      else await quorate.commit(hold);
    }
  };
  const audit = async (node: NodeProcess) => {
    while (carts < 700) {
      const { holds, held, next } = JSON.parse((await node.request('GET', '/counter/busy/holds')).body);
      if (next === null)
        t.is(
          holds.reduce((sum: number, one: { amount: string }) => sum + Number(one.amount), 0),
          Number(held),
        );
    }
  };
  await Promise.all([...Array.from({ length: 16 }, shop), ...cluster.nodes.map(audit)]);
});

fullTest('a watch and a list fail over, and the restarted node lists what it has missed', async (t) => {
  let watched = '';
  const spy: typeof fetch = (url, options) => {
    watched = String(url);
    return fetch(url, options);
  };
  await quorate.set('mug', 5);
  const states = new Quorate({ nodes, timeout: 60_000, fetch: spy }).watchAvailable('mug');
  t.teardown(async () => void (await states.return(undefined)));
  const until = async (available: bigint) => {
    while ((await states.next()).value.available !== available);
  };
  const first = await quorate.hold('mug', -2, CART);
  await until(3n);
  const victim = cluster.nodes.find(({ url }) => watched.startsWith(`${url}/`)) as NodeProcess;
  await victim.stop('SIGKILL');
  await quorate.resize(first, -3);
  await until(2n);
  t.like(await Array.fromAsync(quorate.listHolds('mug')), [{ id: first.id, amount: -3n }]);
  await quorate.void(first);
  await until(5n);
  await quorate.holdAll([{ name: 'mug', amount: -1, min: 0 }], { id: 'cart', ttl: '1h' });
  await until(4n);
  await quorate.hold('mug', -4, { min: 0, ttl: '2s' });
  await until(0n);
  await until(4n);
  t.deepEqual(await quorate.available('mug'), { value: 5n, held: -1n, available: 4n });
  const holds = await Array.fromAsync(quorate.listHolds('mug'));
  t.deepEqual(
    holds.map(({ id, amount }) => [id, amount]),
    [['cart', -1n]],
  );

  await victim.start();
  const { body } = await eventually('the node lists holds', async () => {
    const response = await victim.request('GET', '/counter/mug/holds');
    return response.status === 503 ? null : response;
  });
  t.like(JSON.parse(body), { holds: [{ id: 'cart' }, undefined] });
  t.regex((await cli('hold', 'ls', 'mug', '--node', victim.node)).output, /^ +-1 {2}\S+Z {2}cart\n$/);
  t.regex((await cli('ls', 'mug', '--available', '--node', victim.node)).output, /^ +4 {2}mug\n$/);
});
