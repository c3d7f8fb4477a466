import type { NodeId } from '../../../src/paxos/ballot.ts';
import { compareVotes } from '../../../src/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { MemoryDisk } from '../../store/memory-store.ts';

/**
 * If a node has persisted that it is caught up with a peer to change N, it must also have persisted the
 * chosen votes of those changes, because it will not request them again (protocol.md, "Catch-up").
 */
export function caughtUp(node: NodeId, own: MemoryDisk, disks: ReadonlyMap<NodeId, MemoryDisk>): void {
  for (const [peer, { identity, since }] of Object.entries(own.membership?.peers ?? {})) {
    const disk = disks.get(peer);
    if (disk?.identity !== identity) continue;
    for (const [number, counter] of disk.changes) {
      const [chosen, peerChosen] = [own, disk].map(
        ({ counters }) => counters.get(counter)?.register.chosen ?? null,
      );
      if (number > since || compareVotes(chosen ?? null, peerChosen ?? null) >= 0) continue;
      throw new InvariantViolation(
        `${node} claims to be caught up with ${peer} to change ${since}, but is missing change ${number} (${counter})`,
      );
    }
  }
}
