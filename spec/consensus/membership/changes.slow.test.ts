/** Membership changes with operator mistakes, or with a node in an unusual state. */

import test from 'ava';
import { MAX_POLICIES } from '../../../src/base/limits.ts';
import { QUERY_PATH } from '../../../src/consensus/transport/peer-routes.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import type { Policies } from '../../../src/counter/policy/policies.ts';
import { type Access, NO_TOKENS } from '../../../src/service/auth/access.ts';
import { ask } from '../transport/raw.ts';
import { cut, heal, type Machine, machines } from './machines.ts';

const VALUE = '/counter/a/consistent_value';

const requiring = (token: string): Access => ({
  ...NO_TOKENS,
  anonymous: null,
  authenticate: (secret) => (secret === token ? NO_TOKENS.anonymous : null),
});
const WITH_TOKEN = { access: requiring('right'), headers: { authorization: 'Bearer right' } };

/** Partitions `node` from the others, and has it acknowledge an increment of 7 with 202. */
async function recordAlone(node: Machine, ...others: Machine[]): Promise<void> {
  cut(node, ...others);
  await node.says('/readyz', /no majority/);
  const answer = await node.ask('/counter/a', '7');
  if (!answer.startsWith('202')) throw new Error(answer);
}

test('a node cannot be listed twice, or under an address that it does not advertise', async (t) => {
  const [a, b] = await machines(t, 1);
  t.regex(await a.configure([a, b, `localhost:${b.port}`]), /^400 .* are the same node/);
  t.regex(await a.configure([`localhost:${a.port}`, b]), /^409 .* --advertise localhost/);
  t.regex(await a.ask('/config'), /"epoch": 1/);
});

test('a voter rejoins even if all the nodes that it knew have exited', async (t) => {
  const [a, b, c, d, e] = await machines(t, 3);
  await recordAlone(c, a, b, d, e);
  t.regex(await a.configure([c, d, e], { epoch: 1 }), /^200/);
  await Promise.all([a.leaves(), b.leaves()]);
  heal(c, d, e);
  await c.says('/readyz', /^200 ready, 3 of 3 nodes can be reached\n/);
  t.is(await d.ask(`${VALUE}?nodes=all`), '200 12');
});

test('a removed node delivers its increments even if all the nodes that it knew have exited', async (t) => {
  const [a, b, c, d] = await machines(t, 3);
  await recordAlone(c, a, b, d);
  t.regex(await a.configure([d], { epoch: 1 }), /^200 configured: .* has been removed/);
  await Promise.all([a.leaves(), b.leaves()]);
  heal(c, d);
  await c.leaves();
  // Reads don't report drained nodes as unreachable.
  for (const path of [VALUE, '/export']) {
    const answer = await ask(d.address, path);
    t.regex(answer.text, /^12$|"value":"12"/);
    t.is(answer.headers['counter-unreachable'], undefined);
  }
});

test('a rejected node that has voted cannot join another cluster', async (t) => {
  const [a, b, c, d] = await machines(t, 3);
  await d.configure([d]);
  cut(a, b, c);
  await Promise.all([b.startOn(), c.startOn()]);
  await b.configure([a, b, c]);
  await b.says('/readyz', /^200/);
  t.is(await b.ask('/counter/a', '1000'), '200 1000');
  heal(a, b);
  await b.says('/readyz', /has lost its store/);
  t.regex(await d.configure([d, b]), /^409 .* holds counters .*empty data directory/);
  t.is(await d.ask(VALUE), '200 0');
});

test('a rejected node does not report success if the cluster could not reach it', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await c.startOn();
  await c.says('/readyz', /has lost its store/);
  for (const { cables } of [a, b]) cables.pull(c.port);
  t.regex(await c.configure([a, b, c]), /^503 .* could not reach this node/);
  heal(a, b);
  t.regex(await c.configure([a, b, c]), /^200/);
  t.is(await c.ask(VALUE), '200 5');
});

test('a node that was bootstrapped with the wrong list can be reconfigured or added, and keeps its increments', async (t) => {
  const [a, b, c, d, e] = await machines(t, 1);
  await Promise.all([d.stop(), e.stop()]);
  await b.configure([b, c, d, e]);
  for (const node of [b, c]) {
    await node.says('/readyz', /2 of 4/);
    t.regex(await node.ask('/counter/a', '7'), /^202/);
  }
  t.regex(await a.configure([a, b]), /^200/);
  await a.says(VALUE, /^200 12$/);
  t.regex(await c.configure([c]), /^200/);
  await c.says(VALUE, /^200 7$/);
});

test("a removed node and a wiped node forward a change with the operator's token", async (t) => {
  const [a, b, c, d] = await machines(t, 3, WITH_TOKEN);
  await c.startOn();
  t.regex(await c.configure([a, b, c]), /^200/);
  t.regex(await c.configure([a, b]), /^200/);
  t.regex(await c.ask('/counter/a'), /^503 this node was removed/);
  t.regex(await c.configure([a, b, d]), /^200/);
  t.is(await d.ask(VALUE), '200 5');
});

/** As many policies as a file may have, which makes /status larger than other responses of peers. */
function policiesWith(fields: string): Policies {
  const rules = Array.from(
    { length: MAX_POLICIES },
    (_, at) => `p${at}: { prefix: "p${at}:", expire: never, ${fields} }`,
  );
  return parsePolicies(`policies: { ${rules.join(', ')} }`);
}

const BILLED = 'limit: 5/year, history: 2';

function give({ service }: Machine, fields: string): void {
  Object.assign(service as object, { policies: policiesWith(fields) });
}

test('a new node needs the same policies only if the cluster bills usage', async (t) => {
  const [a, b, c] = await machines(t, 1, WITH_TOKEN);
  give(a, `${BILLED}, mode: shadow`);
  t.regex(await a.configure([a, b]), /^200/);

  give(a, BILLED);
  t.regex(await a.configure([a, b, c]), /^409 .* has other policies \(none\)/);
  c.access = requiring('another');
  await c.startOn();
  give(c, BILLED);
  t.regex(await a.configure([a, b, c]), /^409 .* rejected this request's token.*same token file/);
  c.access = WITH_TOKEN.access;
  await c.startOn();
  give(c, BILLED);
  t.regex(await a.configure([a, b, c]), /^200/);
});

test('without a majority, the error points to recovery, whatever policies the new node has', async (t) => {
  const [a, b, c, d] = await machines(t, 3);
  give(a, BILLED);
  cut(a, b, c);
  await a.says('/readyz', /no majority/);
  t.regex(await a.configure([a, b, d]), /^503 cannot reach a majority of the current nodes.*restore\.md/);
});

for (const when of ['immediately', 'later']) {
  test(`a removed node that was forgotten ${when} logs its pending increments and exits when it returns`, async (t) => {
    const [a, b, c] = await machines(t, 3);
    await recordAlone(c, a, b);
    if (when === 'later') await a.configure([a, b]);
    t.regex(await a.configure([a, b], { forget: [c.address] }), /^200 .*abandoned/s);
    t.regex(await a.configure([a, b], { forget: [c.address] }), /^200 .*no removed node/s);
    heal(a, b, c);
    await c.leaves();
    t.regex(c.log, /"increments abandoned",\{"counter":"a","amount":"7"/);
    t.is(await a.ask(VALUE), '200 5');
  });
}

test('a listed node that never started can be removed and forgotten', async (t) => {
  const [a, b, c] = await machines(t, 0);
  await c.stop();
  await a.configure([a, b, c]);
  await a.says('/readyz', /^200/);
  await a.configure([a, b]);
  await a.configure([a, b], { forget: [c.address] });
  t.regex(await a.ask('/config'), /"leavers": \[\]/);
});

test('a node on an old copy of its data cannot be listed, and cannot start its own cluster', async (t) => {
  const [a, b] = await machines(t, 2);
  const copy = b.copyOfDisk();
  await b.startOn(b.disk);
  await b.says(VALUE, /^200/);
  await b.startOn(copy);
  await b.says('/readyz', /old copy/);
  t.regex(await a.configure([a, b]), /^409 .*old copy/);
  t.regex(await b.configure([b]), /^409 .*old copy/);
});

test('peers check a restarted node over their links, and respond to its hello with the result', async (t) => {
  const [a, b, c] = await machines(t, 3);
  const queries: unknown[] = [];
  for (const { server } of [a, b]) server.on('request', ({ url }) => url === QUERY_PATH && queries.push(url));
  await c.stop();
  for (const peer of [a, b]) await peer.says('/readyz', /2 of 3/);
  await c.start();
  t.deepEqual([...(c.service?.node.links.helloResults.values() ?? [])], ['admitted', 'admitted']);
  await c.says('/readyz', /3 of 3/);
  t.deepEqual(queries, []);
});

test('a clone is rejected even by a node that is partitioned from the original', async (t) => {
  const [a, b, c, copy] = await machines(t, 3);
  cut(c, b, copy);
  cut(a, copy);
  await b.says('/readyz', /2 of 3/);
  await copy.startOn(c.copyOfDisk());
  await copy.says('/readyz', /^200|runs on a.* copy/);
  t.regex(await copy.ask('/counter/a', '1'), /^503/);
  t.is(await c.ask('/counter/a', '1'), '200 6');
});

test('once a clone has taken over, even a node that never connected to it rejects the original', async (t) => {
  const [a, b, c, copy] = await machines(t, 3);
  await recordAlone(c, a, b, copy);
  cut(a, copy);
  await copy.startOn(c.copyOfDisk());
  await copy.says('/readyz', /^200/);
  for (const [one, other] of [
    [a, c],
    [c, a],
  ] as const)
    one.cables.cut.delete(other.port);
  await c.says('/readyz', /another node runs on a copy/);
  t.regex(c.log, /"increments abandoned"/);
  await b.says(VALUE, /^200 12$/);
});

test('a change that keeps less than a majority of the nodes must specify the epoch', async (t) => {
  const [a, b, c, d, e] = await machines(t, 3);
  for (const list of [[a], [b], [a, d, e], [d, e]]) t.regex(await a.configure(list), /^428 .*"epoch": 1/);
  t.regex(await d.ask('/readyz'), /not configured/, 'the rejected changes reserved no node');
  t.regex(await a.configure([a, b]), /^200/);
  // A removed node forwards the request.
  c.headers = { accept: 'application/json' };
  t.regex(await c.configure([a]), /^428 .*"type":"\/problems\/epoch-required"/);
  t.regex(await a.configure([a], { epoch: 1 }), /^409 the epoch is 2/);
  t.regex(await a.configure([a], { epoch: 2 }), /^200/);
  t.regex(await a.configure([a]), /^200 already configured/);
});

test('a wiped node that was bootstrapped with another list reports that its old cluster still lists it as a member', async (t) => {
  const [a, b, c] = await machines(t, 3);
  cut(c, a, b);
  await c.startOn();
  await c.configure([c]);
  t.is(await c.ask('/counter/a', '1'), '200 1');
  t.regex(await c.ask('/metrics'), /^quorate_claimed_by_other_cluster 0$/m);
  heal(a, b, c);
  await c.says('/readyz', /^200 .*warning: .* another cluster/);
  t.regex(await c.ask('/metrics'), /^quorate_claimed_by_other_cluster 1$/m);
  t.is(c.log.match(/"error","claimed by another cluster"/g)?.length, 1);
  t.is(await c.ask('/counter/a', '1'), '200 2');
});

test('a machine that was removed and reused does not report that its old cluster lists it', async (t) => {
  const [a, b, c] = await machines(t, 3);
  cut(c, a, b);
  await c.startOn();
  await c.configure([c]);
  await c.ask('/counter/a', '1');
  t.regex(await a.configure([a, b]), /^200/);
  await b.says('/config', /"epoch": 2/);
  heal(a, b, c);
  await a.until('the old cluster tries to connect', () => /counters of another cluster/.test(a.log + b.log));
  t.notRegex(await c.ask('/readyz'), /warning/);
});

test('a removed and emptied node cannot start a cluster with a former peer that is down', async (t) => {
  const [a, b] = await machines(t, 1);
  t.regex(await a.configure([b], { epoch: 1 }), /^200/);
  await a.leaves();
  await a.startOn();
  await a.until('its successor rejects it', () => /"rejected"/.test(a.log));
  await b.stop();
  t.regex(await a.configure([a, b]), /^409 .*has lost its store/);
});

test('a node that has missed a change does not confirm the outdated node list', async (t) => {
  const [a, b, c, d] = await machines(t, 3);
  cut(c, a, b, d);
  t.regex(await a.configure([a, b, c, d]), /^200/);
  // The node's HTTP requests get through before its links are back up.
  for (const { server } of [a, b, d])
    server.removeAllListeners('upgrade').on('upgrade', (_, socket) => socket.destroy());
  c.cables.cut.clear();
  t.regex(await c.configure([a, b, c]), /^409 this node has missed a membership change/);
});
