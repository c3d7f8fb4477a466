import test from 'ava';
import { startServer } from '../../src/app/server/embedded.ts';
import { assert } from '../../src/base/assert.ts';
import type { PeerMessage } from '../../src/consensus/cluster/messages.ts';
import { StolenIdentity } from '../../src/consensus/register/origin.ts';
import { Run, runOf } from '../../src/consensus/register/run.ts';
import { withId } from '../../src/consensus/register/vote.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { SOURCE_LAUNCHER } from '../../testbed/built.ts';
import { ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { seeds } from '../extent.ts';
import { findSeed, readPins } from '../mutants/catch.ts';
import { ASSERTION_MUTANTS } from '../mutants/of-assertions.ts';
import { TestCluster } from './engine/test-cluster.ts';

for (const mutant of ASSERTION_MUTANTS)
  test(`a node stops by itself if ${mutant.name}`, async (t) => {
    t.like(await findSeed(mutant, readPins()[mutant.name]?.seed), { caughtBy: 'assertion' });
  });

test('a node that fails an assertion exits with 76, and the cluster stays exact', async (t) => {
  toleratePauses();
  const bug = `export QUORATE_MUTANT='the commit point goes back' NODE_OPTIONS=--import=${import.meta.resolve('../mutants/patched.ts')}`;
  // A mutant patches the sources, so the bundle wouldn't have it.
  const cluster = await ProcessCluster.spawn(3, ['--minority', 'reject'], false, SOURCE_LAUNCHER, [
    bug,
    bug,
    bug,
  ]);
  t.teardown(() => cluster.dispose());
  await cluster.configure();
  const stopped = () => cluster.nodes.find((node) => node.log.includes('"assertion failed"'));
  let [sent, counted] = [0, 0];
  for (; stopped() === undefined && sent < 1_000; sent += 1) {
    const response = await cluster.nodes[0]?.request('POST', '/counter/apples', '1').catch(() => null);
    if (response?.status === 200) counted += 1;
  }
  t.is(await stopped()?.exited(), 76);
  t.regex(stopped()?.log.trimEnd().split('\n').at(-1) ?? '', /the commit point never decreases/);

  await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL').then(() => node.start('true'))));
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  const total = Number((await cluster.nodes[1]?.request('GET', '/counter/apples/consistent_value'))?.body);
  t.true(counted <= total && total <= sent, `${total} after ${counted} of ${sent} increments`);
});

test('an embedded node stops and says why, even if the failure is caught', async (t) => {
  const logged: unknown[] = [];
  const server = await startServer({ onLog: (entry) => logged.push(entry) });
  t.teardown(() => server.stop());
  t.throws(() => assert(false, 'the sky is blue'));
  const response = await fetch(`${server.url}/counter/apples`, { method: 'POST', body: '1' });
  t.is(response.status, 503);
  t.regex(await response.text(), /stopped because of a bug/);
  t.regex(JSON.stringify(logged), /"assertion failed".*the sky is blue/);
});

const NODES = ['a', 'b', 'c'];

/** Changes some of the numbers and node IDs in a message. The result is still well formed, but may be any lie. */
function corrupted<T>(value: T, random: SeededRandom, key = ''): T {
  const change = <V>(other: V) => (random.chance(0.15) ? other : value) as T;
  if (typeof value === 'number') {
    // The decoders check whether a ballot is a term ballot, so it must keep its kind.
    if (key === 'round' && value === 0) return value;
    return change(Math.max(key === 'round' ? 1 : 0, value + random.pick([-3, -1, 1, 3])));
  }
  if (typeof value === 'string') return NODES.includes(value) ? change(random.pick(NODES)) : value;
  if (typeof value === 'boolean') return change(!value);
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map((one) => corrupted(one, random)) as T;
  if (value instanceof Run) {
    // On a link, a run has only a ballot and a first slot, from which the IDs of its votes follow.
    const { ballot, from } = corrupted({ ballot: value.ballot, from: value.from }, random);
    const votes = value.votes.map(({ counter, vote }, at) => ({
      counter,
      vote: withId(vote, { ballot, slot: from + at + 1 }),
    }));
    return runOf(COUNTER_MACHINE, ballot, from, votes) as T;
  }
  const fields = Object.entries(value).map(([name, one]) => [name, corrupted(one, random, name)]);
  const copy = Object.fromEntries(fields);
  return 'state' in value ? (withId(value as never, copy) as T) : copy;
}

/** Runs a cluster under load and failures, and replays what its nodes have sent, altered and from any sender. */
function runWithLies(seed: number): void {
  const random = new SeededRandom(seed);
  const cluster = TestCluster.led();
  for (let step = 0; step < 120; step += 1) {
    const [node, other] = [random.pick(NODES), random.pick(NODES)];
    const { core } = cluster.testNode(node);
    const counter = random.pick(['x', 'y']);
    const roll = random.next();
    if (roll < 0.25) core.increment(counter, 1n, () => {});
    else if (roll < 0.35) core.read(counter, false, () => {});
    else if (roll < 0.4) cluster.isolate(node);
    else if (roll < 0.42) cluster.crash(node);
    else if (roll < 0.55) cluster.connectAll();
    else if (roll < 0.65) cluster.tick(random.pick([1, 10, 50]));
    else if (node !== other && cluster.sent.length > 0) {
      const sent = cluster.sent.filter(({ message }) => message.type !== 'heartbeat' || random.chance(0.05));
      const message: PeerMessage | undefined = sent[random.below(sent.length)]?.message;
      if (message !== undefined) core.receive(other, [corrupted(message, random)]);
    }
    // Lies can make the nodes exchange messages forever, which only a real network would slow down.
    const limit = cluster.sent.length + 2_000;
    cluster.isLost = () => cluster.sent.length > limit;
    if (random.chance(0.7)) cluster.quiet();
  }
}

test('nothing that a peer sends trips an assertion', (t) => {
  for (const seed of seeds(300, 3_000)) {
    try {
      runWithLies(seed);
    } catch (cause) {
      // A state with a batch that the node never sent means that it has a clone. It stops for that, but not as for a bug.
      if (!(cause instanceof StolenIdentity)) throw new Error(`seed ${seed} failed: ${cause}`, { cause });
    }
  }
  t.pass();
});

test('a heartbeat with a ballot from a later epoch does not make the leader reuse its term', (t) => {
  const cluster = TestCluster.led();
  const { core } = cluster.testNode('a');
  const highest = { epoch: 2, term: 5, round: 1, node: 'b' };
  const heartbeat = { epoch: 1, commitPoint: null, highest, leader: null, isCandidate: true, position: 9 };
  core.receive('b', [{ type: 'heartbeat', ...heartbeat }]);
  const leader = cluster.testNode('a');
  leader.turn();
  // A new term starts with a write. The leader used to start one after another, all with the ballot of the first.
  t.false(leader.isWriting);
});
