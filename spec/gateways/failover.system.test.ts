/** All gateways face each fault at once. `npm run bench -- recipes` measures how long they take to recover. */
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { eventually, type NodeProcess, type ProcessCluster } from '../../testbed/cluster/processes.ts';
import { FAULTS, type Fault, pickVictim, type Role, startCluster } from '../../testbed/gateways/faults.ts';
import { needsOf, type Scope } from '../../testbed/gateways/proxies.ts';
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
/** The shortest time after which a recipe gives up on a node. */
const STALL_MS = 500;
const PROBE_INTERVAL_MS = 50;
const ATTEMPTS = 5;

const EVERY_GATEWAY = needsOf(...GATEWAYS);
const stack = new AsyncDisposableStack();
let cluster: ProcessCluster;
let users = 0;

test.before(async () => {
  cluster = await startCluster({ teardown: (stop) => stack.defer(stop) });
});
test.after.always(() => stack.disposeAsync());

type User = Awaited<ReturnType<typeof newUser>>;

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

/** Returns a function that ends the probing, and resolves with the longest time for which one of `nodes` was silent. */
function probe(nodes: readonly NodeProcess[]): () => Promise<number> {
  let [isProbing, longest] = [true, 0];
  const loops = nodes.map(async (node) => {
    for (let last = performance.now(); isProbing;) {
      await pause(PROBE_INTERVAL_MS);
      await node.request('GET', '/livez');
      longest = Math.max(longest, performance.now() - last);
      last = performance.now();
    }
  });
  const done = Promise.allSettled(loops);
  return async () => {
    isProbing = false;
    await done;
    return longest;
  };
}

/**
 * If the machine stalls another node too, there is no majority, and a gateway is right to respond with 503 or to fail open.
 * So a failure is discarded if, and only if, such a stall was measured.
 */
async function surviveOneFault(t: ExecutionContext, fault: Fault, role: Role): Promise<void> {
  for (let attempts = 1; ; attempts += 1) {
    const { all, stallMs } = await orderDuring(fault, role);
    const attempt = await t.try(expectExactLimits, all);
    if (attempt.passed || stallMs < STALL_MS || attempts === ATTEMPTS) return attempt.commit();
    attempt.discard();
    t.log(
      `Attempt ${attempts} had two faults, because a healthy node was silent for ${Math.round(stallMs)} ms.`,
    );
  }
}

/** Lets end users order through every gateway. `stallMs` is the longest silence of a healthy node meanwhile. */
async function orderDuring(fault: Fault, role: Role) {
  await using stops = new AsyncDisposableStack();
  const scope: Scope = { teardown: (stop) => stops.defer(stop) };
  const { victim, addresses } = await pickVictim(cluster, role);
  // New gateways don't yet avoid the victim of an earlier test.
  const gateways: RunningGateway[] = [];
  for (const gateway of GATEWAYS)
    for (const variants of [[], OPTIONS.filter((variant) => offers(gateway, variant))])
      gateways.push(await startGateway(scope, gateway, addresses, { variants }));
  const stopProbing = probe(cluster.nodes.filter((node) => node !== victim));
  stops.defer(async () => void (await stopProbing()));
  // The user with nothing left shows that a rejection survives a failover.
  const all = await Promise.all(
    gateways.flatMap((gateway) => [LEFT, LEFT, 0].map((left) => newUser(gateway, victim, left))),
  );

  const early = all.map((user) => user.order(2 * LANES));
  await (fault.restarts ? Promise.all(early) : Promise.race(early));
  stops.defer(() => fault.heal(cluster, victim));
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
  return { all, stallMs: await stopProbing() };
}

function expectExactLimits(t: ExecutionContext, all: readonly User[]): void {
  for (const { gateway, left, admitted, errors } of all) {
    const about = `${gateway.name} admitted ${admitted} of ${left}\n${gateway.log().slice(-2_000)}`;
    t.deepEqual(errors, [], about);
    if (!gateway.name.startsWith('Traefik')) t.is(admitted, left, about);
    else t.true(admitted <= left && admitted >= left / 2, about);
  }
  for (const gateway of new Set(all.map((user) => user.gateway))) {
    const admitted = all.reduce((sum, user) => sum + (user.gateway === gateway ? user.admitted : 0), 0);
    t.is(gateway.received.length, admitted, `the application behind ${gateway.name}`);
  }
}

for (const fault of FAULTS)
  for (const role of ['the leader', 'a follower'] as const) {
    const check = role === 'the leader' && ['killed', 'frozen'].includes(fault.name) ? test : fullTest;
    needing(EVERY_GATEWAY, check)(
      `gateways enforce the limit without errors while ${role} is ${fault.name}`,
      (t) => surviveOneFault(t, fault, role),
    );
  }
