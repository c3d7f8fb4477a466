import { compareVotes, type NodeId, type Vote } from '../../../src/consensus/paxos/ballot.ts';
import { type EntryRow, rowsAbove } from '../../../src/consensus/register/recent-entries.ts';
import type { State } from '../../../src/consensus/register/state.ts';
import { type EntryWrite, entryKey, type SharedState } from '../../../src/consensus/store/store.ts';
import type { MemoryDisk } from '../../consensus/store/memory-store.ts';
import { describeVote } from '../journal.ts';
import { Violation } from '../violation.ts';

/**
 * Checks the commit point invariant for rows (docs/internals/protocol.md, "Entries"): for every entry of every chosen vote up to
 * its commit point, a disk has that entry or a later one, unless its horizon has passed the entry's expiry.
 */
export class ChosenEntries {
  /** Every version of each entry that a chosen vote has written, by key, in ascending order of their stamps. */
  readonly #versions = new Map<string, EntryRow[]>();

  choose(counter: string, vote: Vote<State>): void {
    for (const row of rowsAbove(vote.state.entries, counter, null)) {
      const key = entryKey(row);
      if (compareVotes(row.stamp, vote) !== 0) this.#checkStamp(`${describeVote(vote)} carries`, row);
      else this.#versions.set(key, [...(this.#versions.get(key) ?? []), row].sort(byStamp));
    }
  }

  /** Checks `disk` as it will be after a write of `writes` and `shared`. */
  stored(node: NodeId, writes: readonly EntryWrite[], shared: SharedState, disk: MemoryDisk): void {
    if (writes.length === 0 && shared.commitPoint === disk.shared.commitPoint) return;
    for (const { row } of writes) if (row !== null) this.#checkStamp(`${node} stores`, row);
    const written = new Map(writes.map(({ key, row }) => [key, row]));
    for (const [key, versions] of this.#versions) {
      const due = versions.findLast(({ stamp }) => compareVotes(stamp, shared.commitPoint) <= 0);
      const row = written.has(key) ? written.get(key) : disk.entries.get(key);
      if (due !== undefined && !covers(row ?? null, shared, due))
        throw new Violation(
          'rows',
          `${node} is at commit point ${describeVote(shared.commitPoint)}, but lacks ${describeRow(due)}`,
        );
    }
  }

  #checkStamp(what: string, row: EntryRow): void {
    const isSame = (other: EntryRow) =>
      byStamp(row, other) === 0 && row.content === other.content && row.expiresAt === other.expiresAt;
    if (this.#versions.get(entryKey(row))?.some(isSame) !== true)
      throw new Violation('stamps', `${what} ${describeRow(row)}, but no chosen vote with that ID wrote it`);
  }
}

/** Whether a disk with `row` and this horizon accounts for the entry `due`. */
export function covers(row: EntryRow | null, { acks }: SharedState, due: EntryRow): boolean {
  return (row !== null && byStamp(row, due) >= 0) || due.expiresAt <= acks.horizon;
}

export function describeRow({ counter, id, stamp }: EntryRow): string {
  return `the entry ${id} of ${counter} with the stamp ${describeVote(stamp)}`;
}

function byStamp(a: EntryRow, b: EntryRow): number {
  return compareVotes(a.stamp, b.stamp);
}
