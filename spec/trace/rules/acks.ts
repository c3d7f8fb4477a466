/** Rules for ack numbers (docs/internals/protocol.md, "Ack numbers"). The rules for proposers check how they are used. */

import { compareVotes } from '../../../src/consensus/paxos/ballot.ts';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import { ackOf, mergeAcks } from '../../../src/consensus/register/acks.ts';
import { closedFor } from '../../../src/consensus/register/closed-time.ts';
import type { BatchNumber } from '../../../src/consensus/register/state.ts';
import { numberText } from '../../../src/service/trace/events.ts';
import { acksOf, nameOf } from '../names.ts';
import type { NodeSpec } from '../nodes.ts';
import type { Replica } from '../state.ts';
import { demand } from '../violation.ts';
import type { NodeRules } from './rule.ts';

export const ackRules: NodeRules<'acks'> = {
  acks(cluster, node, line) {
    const [known, changed] = [node.memory.acks, acksOf(line)];
    demand(changed.horizon >= known.horizon, 'the horizon never decreases', () => `it was ${known.horizon}`);
    demand(
      known.closed.every(({ era, time }) => closedFor(changed.closed, era) >= time),
      'the closed time never decreases',
      () => `it was ${JSON.stringify(known.closed)}`,
    );
    demand(
      compareVotes(changed.floor, known.floor) >= 0,
      "a node's entry floor never decreases",
      () => `it was ${nameOf(known.floor)}`,
    );
    for (const { origin, number } of changed.origins) {
      const before = ackOf(known, origin);
      demand(
        !isBelow(number, before),
        'ack numbers never decrease',
        () => `${origin} was at ${before && numberText(before)}`,
      );
      if (origin === node.id) raise(node, number);
      const { ack } = cluster.node(origin);
      demand(
        ack !== null && !isBelow(ack, number),
        'only its origin raises an ack number',
        () => `${origin} is at ${ack === null ? 'none' : numberText(ack)}`,
      );
    }
    node.memory = { ...node.memory, acks: mergeAcks(known, changed) };
  },
};

function raise(node: NodeSpec, number: BatchNumber): void {
  if (isBelow(number, node.ack)) return;
  node.ack = number;
  const disks = [...node.pending].map((replica) => [replica, replica.disk] as const);
  for (const [replica, { sealed, open }] of [...disks, ...(node.flush?.disks ?? [])])
    for (const batch of [sealed, open]) if (batch !== null) checkUnacknowledged(replica, batch.number);
}

/** Call it for each batch that its origin still waits for, or that a crash could bring back. */
export function checkUnacknowledged({ spec, host }: Replica, number: BatchNumber): void {
  demand(
    !isBelow(number, host.ack),
    'an ack number never passes a pending batch',
    () => `batch ${numberText(number)} of ${spec.name} is below ${host.ack && numberText(host.ack)}`,
  );
}

function isBelow(number: BatchNumber, ack: BatchNumber | null): boolean {
  return ack !== null && compareNumbers(number, ack) < 0;
}
