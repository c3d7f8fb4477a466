/** The trace checker's state for the entries of one counter (docs/internals/protocol.md, "Entries"). It grows with their number. */

import { compareVotes } from '../../src/consensus/paxos/ballot.ts';
import { type Entry, type EntryRow, rowsAbove } from '../../src/consensus/register/recent-entries.ts';
import { rowText } from '../../src/service/trace/events.ts';
import { nameOf, type Stamped } from './names.ts';
import type { Shared } from './nodes.ts';
import type { Proposal } from './state.ts';
import { demand } from './violation.ts';

/** The entries that the counter's votes have written, regardless of what states still carry and nodes still store. */
export class ChosenEntries {
  /** False once a vote was chosen whose state the checker couldn't compute. */
  isComplete = true;
  /** Every entry with every stamp that it has had in a chosen vote, in the order in which those were chosen. */
  readonly log: EntryRow[] = [];
  readonly #latest = new Map<string, EntryRow>();
  /** The entries of all proposals, by `rowText`. */
  readonly #proposed = new Map<string, EntryRow>();

  get isEmpty(): boolean {
    return this.log.length === 0;
  }

  proposed(proposal: Proposal): void {
    for (const row of writtenBy(proposal)) this.#proposed.set(rowText(row), row);
  }

  chosen(proposal: Proposal): void {
    if (proposal.state === null) this.isComplete = false;
    for (const row of writtenBy(proposal)) {
      this.log.push(row);
      if (compareVotes(row.stamp, this.latest(row.id)?.stamp ?? null) > 0) this.#latest.set(row.id, row);
    }
  }

  /** The entry as of the highest chosen vote. */
  latest(id: string): EntryRow | null {
    return this.#latest.get(id) ?? null;
  }

  /** The entry that `rowText` turns into `text`, or null if no proposal has it. */
  find(text: string): Entry | null {
    return this.#proposed.get(text) ?? null;
  }
}

function writtenBy({ state, ballot, slot }: Proposal): EntryRow[] {
  return state === null ? [] : rowsAbove(state.entries, '', { ballot, slot: slot - 1 });
}

/** One node's rows, as they are in memory. */
export class Rows {
  readonly byId = new Map<string, Stamped>();
  /** How much of `ChosenEntries.log` the commit point has passed. */
  #checked = 0;

  /** Whether the node has `row` or a later one. An entry that expires at or before the horizon needs no row. */
  covers({ id, stamp, expiresAt }: EntryRow, horizon: number): boolean {
    return expiresAt <= horizon || compareVotes(this.byId.get(id)?.stamp ?? null, stamp) >= 0;
  }

  /** The commit point invariant for rows. Returns whether the commit point has passed all chosen entries. */
  checkUpTo({ commitPoint, acks }: Shared, { log }: ChosenEntries): boolean {
    for (; this.#checked < log.length; this.#checked += 1) {
      const row = log[this.#checked] as EntryRow;
      if (compareVotes(row.stamp, commitPoint) > 0) return false;
      demand(
        this.covers(row, acks.horizon),
        'a commit point comes with all rows',
        () => `at ${nameOf(commitPoint)}, ${rowText(row)} is missing`,
      );
    }
    return true;
  }

  /** A crash may have lost rows, so the stored commit point has to be checked again. */
  restart(): void {
    this.#checked = 0;
  }
}
