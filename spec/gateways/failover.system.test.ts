/** All gateways face each fault at once. `npm run bench -- recipes` measures how long they take to recover. */
import test, { type ExecutionContext } from 'ava';
import { eventually, type NodeProcess, type ProcessCluster } from '../../testbed/cluster/processes.ts';
import { FAULTS, type Fault, pickVictim, type Role, startCluster } from '../../testbed/gateways/faults.ts';
import { needsOf } from '../../testbed/gateways/proxies.ts';
import {
  GATEWAYS,
  HOSTILE,
  LIMIT,
  offers,
  type RunningGateway,
  startGateway,
  type Variant,
} from '../../testbed/gateways/recipes.ts';
import { fullTest } from '../extent.ts';
import { needing } from '../needs.ts';

/** What each end user has left of the limit when the test starts. */
const LEFT = 16;
/** Each end user's requests in flight. */
const LANES = 2;
/** A gateway that fails open too early admits more than the limit. */
const OPTIONS: readonly Variant[] = ['failing open'];

const EVERY_GATEWAY = needsOf(...GATEWAYS);
const stack = new AsyncDisposableStack();
let cluster: ProcessCluster;
let users = 0;

test.before(async () => {
  cluster = await startCluster({ teardown: (stop) => stack.defer(stop) });
});
test.after.always(() => stack.disposeAsync());

/** An end user with an address of their own, who has `left` requests left. */
async function newUser(gateway: RunningGateway, node: NodeProcess, left: number) {
  const id = users++;
  const from = `127.1.${Math.floor(id / 200)}.${1 + (id % 200)}`;
  await eventually(`${from} is charged`, async () => {
    const url = `${node.url}/counter/api%2F${from}?limit=${LIMIT}/1h`;
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'Idempotency-Key': 'used' },
      body: `${LIMIT - left}`,
    });
    await response.text();
    return response.status === 200 ? true : null;
  });
  const errors: string[] = [];
  const user = { gateway, left, admitted: 0, errors, order };
  async function order(requests: number): Promise<void> {
    const lanes = Array.from({ length: LANES }, async (_, lane) => {
      for (let at = lane; at < requests && errors.length === 0; at += LANES) {
        const body = `order ${at} from ${from}`;
        const { status, text } = await gateway
          .send({ from, headers: HOSTILE, body })
          .catch((error) => ({ status: 0, text: `${error}` }));
        if (status === 200 && text === `app ${body}`) user.admitted += 1;
        else if (status !== 429) errors.push(`${status} ${text}`);
      }
    });
    await Promise.all(lanes);
  }
  return user;
}

async function survive(t: ExecutionContext, fault: Fault, role: Role): Promise<void> {
  const { victim, addresses } = await pickVictim(cluster, role);
  // New gateways don't yet avoid the victim of an earlier test.
  const gateways: RunningGateway[] = [];
  for (const gateway of GATEWAYS)
    for (const variants of [[], OPTIONS.filter((variant) => offers(gateway, variant))])
      gateways.push(await startGateway(t, gateway, addresses, { variants }));
  // The user with nothing left shows that a rejection survives a failover.
  const all = await Promise.all(
    gateways.flatMap((gateway) => [LEFT, LEFT, 0].map((left) => newUser(gateway, victim, left))),
  );

  const early = all.map((user) => user.order(2 * LANES));
  await (fault.restarts ? Promise.all(early) : Promise.race(early));
  t.teardown(() => fault.heal(cluster, victim));
  const injected = fault.inject(cluster, victim);
  if (fault.restarts) await injected;
  await Promise.all(
    all.map(async (user, at) => {
      await early[at];
      await user.order(2 * LANES);
      await injected;
      await user.order(LEFT - 2 * LANES);
    }),
  );

  for (const { gateway, left, admitted, errors } of all) {
    const about = `${gateway.name} admitted ${admitted} of ${left}\n${gateway.log().slice(-2_000)}`;
    t.deepEqual(errors, [], about);
    if (!gateway.name.startsWith('Traefik')) t.is(admitted, left, about);
    else t.true(admitted <= left && admitted >= left / 2, about);
  }
  for (const gateway of gateways) {
    const admitted = all.reduce((sum, user) => sum + (user.gateway === gateway ? user.admitted : 0), 0);
    t.is(gateway.received.length, admitted, `the application behind ${gateway.name}`);
  }
}

for (const fault of FAULTS)
  for (const role of ['the leader', 'a follower'] as const) {
    const check = role === 'the leader' && ['killed', 'frozen'].includes(fault.name) ? test : fullTest;
    needing(EVERY_GATEWAY, check)(
      `gateways enforce the limit without errors while ${role} is ${fault.name}`,
      (t) => survive(t, fault, role),
    );
  }
