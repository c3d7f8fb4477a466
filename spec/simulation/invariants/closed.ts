/** The rules that keep two epochs apart (protocol.md, "Membership changes"), checked against a node's disk. */
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { compareVotes, type NodeId } from '../../../src/consensus/paxos/ballot.ts';
import type { NamedRegister } from '../../../src/consensus/store/store.ts';
import type { MemoryDisk } from '../../consensus/store/memory-store.ts';
import { InvariantViolation } from '../../history/operation.ts';

/** A node that has closed an epoch accepts no more of its votes. It may still acquire one by transfer. */
export function closed(node: NodeId, { counter, register }: NamedRegister, disk: MemoryDisk): void {
  const { promise, vote } = register;
  const epoch = disk.membership?.configuration.epoch ?? 1;
  // While the closing is being flushed, the node's own proposer may still be at work.
  if (vote === null || vote.ballot.node === node || (promise?.epoch ?? epoch) >= epoch) return;
  if (compareVotes(vote, disk.counters.get(counter)?.vote ?? null) > 0)
    throw new InvariantViolation(`${node} accepts a vote for ${counter} from before epoch ${epoch}`);
}

/** What a message implies about its sender's membership must be durable. */
export function durableMembership(from: NodeId, sent: PeerMessage, { membership, shared }: MemoryDisk): void {
  const epoch = membership?.configuration.epoch ?? 1;
  if (sent.type === 'counter' && sent.message.type === 'transferReply' && sent.message.epoch > epoch)
    throw new InvariantViolation(`${from} reports a vote to the next epoch before it has closed ${epoch}`);
  if (sent.type === 'configuration') {
    const known = [...(membership?.drained ?? []), ...(membership?.configuration.gone ?? [])];
    if (sent.drained.some((node) => !known.includes(node)))
      throw new InvariantViolation(`${from} reports a drained node before that is durable`);
  }
  const isVote = sent.type === 'nextConfiguration' && ['promise', 'accepted'].includes(sent.message.type);
  if (isVote && sent.epoch > (shared.commitPoint?.ballot.epoch ?? 1))
    throw new InvariantViolation(`${from} votes on the next change before it has caught up with ${epoch}`);
}
