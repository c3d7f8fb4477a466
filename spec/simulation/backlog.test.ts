/** Nodes that read their links promptly, but take seconds to work through their inboxes (docs/internals/protocol.md, "Timeouts"). */
import test from 'ava';
import { INPUTS_PER_TURN } from '../../src/limits.ts';
import { type Machine, Site } from './partial/site.ts';

const WRITES = 1_500;

for (const busy of [['leader'], ['origin'], ['origin', 'other']])
  test(`busy ${busy.join(' and ')}: a burst of writes drains without retries or new terms`, (t) => {
    const site = new Site(1, 3);
    const [leader, other, origin] = site.machines as [Machine, Machine, Machine];
    for (const [role, machine] of Object.entries({ leader, other, origin })) {
      machine.crash();
      machine.host.inputsPerTurn = busy.includes(role) ? 1 : INPUTS_PER_TURN;
      machine.host.turnDelay = busy.includes(role) ? 10 : 0;
      machine.start();
    }
    const add = (counter: string) => origin.execute({ type: 'sum', counter, amount: 1n }, () => {});
    const accepts = () => site.machines.reduce((sum, { sentAccepts }) => sum + sentAccepts, 0);
    site.runFor(2_000);
    add('first');
    site.runFor(5_000);
    t.true(site.leader === leader);
    const [{ term }, before] = [leader.core.stats, accepts()];
    for (let at = 0; at < WRITES; at += 1) {
      add(`c${at}`);
      site.runFor(0.5);
    }
    site.runFor(25_000);
    for (const { core, logged } of site.machines) {
      t.like(core.stats, { term, inFlight: 0 });
      t.false(logged.includes('node is slow'));
    }
    // A hedge goes to both followers.
    t.true(accepts() - before <= 3 * WRITES);
  });
