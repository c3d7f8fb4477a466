/** A change can leave every old node without a majority until the new ones have connected. That is not an outage. */
import { once } from 'node:events';
import test from 'ava';
import { NEW_VOTERS_TICKS } from '../../../src/consensus/cluster/environment.ts';
import { cut, heal, type Machine, machines } from './machines.ts';

/** Returns once `node` has entered the next epoch. It is frozen, so it has not invited the new members. */
async function begin(node: Machine, members: readonly Machine[]): Promise<void> {
  node.freeze();
  node.configure(members, { epoch: 1 }).catch(() => {});
  await node.until('epoch 2', () => node.service?.node.membership?.configuration.epoch === 2);
}

const add = (node: Machine) => node.ask('/counter/a', '1');
const addWithin = (node: Machine) => node.ask('/counter/b?max=9', '1');
const WRITES = [
  add,
  addWithin,
  (node: Machine) => node.ask('/counter/c?limit=9/month', '1'),
  (node: Machine) => node.ask('/gateway/d'),
];
const GATEWAY = { headers: { 'quorate-limit': 'limit=9/1h' } };

for (const [title, size, listed] of [
  ['one node becomes two', 1, [0, 1]],
  ['one node becomes three', 1, [0, 1, 2]],
  ['two of three nodes are replaced', 3, [0, 3, 4]],
] as const)
  test(`writes wait for the new nodes when ${title}`, async (t) => {
    const all = await machines(t, size, GATEWAY);
    const [a] = all;
    for (const node of all.slice(1, size)) cut(node, ...all.slice(size));
    await begin(
      a,
      listed.map((at) => all[at]),
    );
    t.regex(await a.ask('/readyz'), /^200 ready, 1 of .* change is in progress/);
    t.regex(await a.ask('/counters'), /^200/);
    let ended = 0;
    const responses = WRITES.map((write) => write(a).finally(() => ended++));
    const waiting = () => a.service?.node.core?.local.counters.inFlight.length ?? 0;
    await a.until('the writes have arrived', () => ended + waiting() >= WRITES.length);
    heal(...all);
    a.thaw();
    t.deepEqual(
      (await Promise.all(responses)).map((response) => response.slice(0, 3)),
      WRITES.map(() => '200'),
    );
    const values = [...'abcd'].map((name) => a.ask(`/counter/${name}/consistent_value`));
    t.deepEqual(await Promise.all(values), ['200 6', '200 1', '200 1', '200 1']);
  });

test('if the new nodes never connect, the wait ends, also for writes with a long timeout', async (t) => {
  const [a, b, c] = await machines(t, 1);
  await begin(a, [a, b, c]);
  cut(a, b, c);
  const [plain, bounded] = [add(a), addWithin(a)];
  await a.until('both wait', () => a.service?.node.core?.local.counters.inFlight.length === 2);
  for (let tick = 0; tick < NEW_VOTERS_TICKS; tick += 1) a.service?.tick();
  t.is(await plain, '202 recorded');
  t.regex(await bounded, /^503 cannot reach a majority/);
  t.regex(await a.ask('/readyz'), /^503 no majority/);
});

test('a node that loses the new majority again does not wait for it', async (t) => {
  const [a, b] = await machines(t, 1);
  await begin(a, [a, b]);
  await a.until('the link is up', () => {
    a.service?.node.links.tick();
    return a.service?.node.core?.status.hasMajority;
  });
  cut(a, b);
  await a.says('/readyz', /^503 no majority/);
  t.regex(await addWithin(a), /^503 cannot reach a majority/);
});

test('reports and imports wait for the new nodes to confirm the time', async (t) => {
  const [a, b] = await machines(t, 1);
  await a.ask('/counter/t?limit=9/1h', '1');
  const record = (await a.ask('/export')).split('\n').find((line) => line.includes('"t"'));
  await begin(a, [a, b]);
  const responses = [];
  for (const [path, body] of [['/usage'], ['/import', `{"counters":[${record}]}`]] as const) {
    responses.push(a.ask(path, body));
    await once(a.server, 'request');
  }
  await a.ask('/livez');
  a.thaw();
  for (const response of await Promise.all(responses)) t.regex(response, /^200/);
});
