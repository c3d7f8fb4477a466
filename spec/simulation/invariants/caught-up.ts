import type { NodeId } from '../../../src/paxos/ballot.ts';
import { compareVotes } from '../../../src/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { MemoryDisk } from '../../store/memory-store.ts';

/**
 * A node whose disk says that it knows the changes of a peer up to N also has their chosen votes on disk (protocol.md,
 * "Learning and catching up"): it will not ask for them again.
 */
export function caughtUp(node: NodeId, own: MemoryDisk, disks: ReadonlyMap<NodeId, MemoryDisk>): void {
  for (const [peer, { identity, since }] of Object.entries(own.membership?.peers ?? {})) {
    const disk = disks.get(peer);
    if (disk?.identity !== identity) continue;
    for (const [number, counter] of disk.changes) {
      const [chosen, told] = [own, disk].map(
        ({ counters }) => counters.get(counter)?.register.chosen ?? null,
      );
      if (number > since || compareVotes(chosen ?? null, told ?? null) >= 0) continue;
      throw new InvariantViolation(
        `${node} knows the changes of ${peer} up to ${since}, says its disk, but not change ${number}, of ${counter}`,
      );
    }
  }
}
