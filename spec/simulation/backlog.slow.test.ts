/** Nodes that read their links promptly, but take seconds to work through their inboxes (docs/internals/protocol.md, "Timeouts"). */
import test from 'ava';
import { INPUTS_PER_TURN } from '../../src/consensus/engine/engine.ts';
import { ask } from '../consensus/engine/messages.ts';
import { type Machine, MeshCluster } from './counter/partial/mesh-cluster.ts';

const WRITES = 1_000;
/** A follower gets the writes in a few runs, so it takes the messages of reads to fill its inbox. */
const READS = 400;

for (const busy of [['leader'], ['origin'], ['origin', 'other']])
  test(`busy ${busy.join(' and ')}: a burst of writes drains without a retry storm or a new term`, (t) => {
    const cluster = new MeshCluster(1, 3);
    // Each flush ends with a turn, so fast ones would drain the inbox.
    Object.assign(cluster.world.faultRates, { flush: 30 });
    const [leader, other, origin] = cluster.machines as [Machine, Machine, Machine];
    for (const [role, machine] of Object.entries({ leader, other, origin })) {
      machine.crash();
      machine.host.inputsPerTurn = busy.includes(role) ? 1 : INPUTS_PER_TURN;
      machine.host.turnDelay = busy.includes(role) ? 10 : 0;
      machine.start();
    }
    const add = (counter: string) => origin.execute({ type: 'sum', counter, amount: 1n }, () => {});
    const accepts = () => cluster.machines.reduce((sum, { sentAccepts }) => sum + sentAccepts, 0);
    cluster.runFor(2_000);
    add('first');
    cluster.runFor(5_000);
    t.true(cluster.leader === leader);
    const [{ term }, before] = [leader.core.stats, accepts()];
    const reads = Array.from({ length: READS }, (_, at) => ask(`r${at}`, at));
    for (const [role, { core }] of Object.entries({ other, origin }))
      if (busy.includes(role)) core.receive(leader.node, reads);
    cluster.runFor(50);
    for (let at = 0; at < WRITES; at += 1) add(`c${at}`);
    cluster.runFor(30_000);
    for (const { core, logged } of cluster.machines) {
      t.like(core.stats, { term, inFlight: 0 });
      t.false(logged.includes('node is slow'));
    }
    // A hedge goes to both followers, and so can one retry before their first report.
    t.true(accepts() - before <= 5 * WRITES);
    t.true(origin.sentSubmits <= 3 * WRITES);
  });
