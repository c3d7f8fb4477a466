import { present } from '../../base/assert.ts';
import { BYTES_PER_PAGE, ticks } from '../../base/limits.ts';
import type { Engine } from '../engine/engine.ts';
import type { Ballot, NodeId } from '../paxos/ballot.ts';
import { type EntryRow, rowsAbove, sizeOfRow } from '../register/recent-entries.ts';
import type { NamedVote, Run } from '../register/run.ts';
import { entriesOf, hasEntries, sizeOf } from '../register/vote.ts';
import type { OpenRun } from './open-run.ts';

/** How often advances go to the nodes that were not asked to vote. Fewer advances mean fewer states of hot counters. */
export const ADVANCE_INTERVAL_TICKS = ticks(100);
/** An advance ends with the run that reaches this many slots. A node gets one sooner than usual once that many have accumulated. */
export const SLOTS_PER_ADVANCE = 2_048;
/** The same if they seem to be of different counters. A longer advance would save nothing, and stall its receiver. */
const DISTINCT_SLOTS_PER_ADVANCE = 48;

/** How far the advances to one peer have got. */
interface Announced {
  slot: number;
  /** The tick at which the next one is due. */
  dueAt: number;
  /** Whether the peer's clients wait for a vote above `slot`. */
  isAwaited: boolean;
}

/**
 * Tells the leader's peers how far its commit point has moved (docs/internals/protocol.md, "Commit points"). A node in the quorum gets a
 * frame anyway, and has the states already. The others get an advance once per interval, which carries only the latest state of a
 * hot counter. An origin gets one at once, because that is how it learns its results.
 */
export class Advances {
  /** The slot that the commit point has reached in this term. */
  committed = 0;
  readonly #engine: Engine;
  readonly #ballot: Ballot;
  /** The runs that the commit point has passed, and that some peer hasn't been sent an advance for. */
  #runs: OpenRun[] = [];
  readonly #announced = new Map<NodeId, Announced>();

  constructor(engine: Engine, ballot: Ballot) {
    this.#engine = engine;
    this.#ballot = ballot;
  }

  /** The commit point has passed `open`. */
  add(open: OpenRun): void {
    this.#runs.push(open);
    this.committed = open.run.to;
  }

  /** Makes the next advance to `node` urgent. Returns false if that node gets none. */
  readonly hurry = (node: NodeId): boolean => {
    if (!this.#engine.environment.alive.has(node)) return false;
    this.#progressOf(node).isAwaited = true;
    return true;
  };

  /** The peer may have missed advances, which it makes up for by catching up. */
  linkUp(node: NodeId): void {
    this.#announced.delete(node);
  }

  /** Sends the advances that are due. */
  announce(isTick: boolean): void {
    const { self, alive, quorum, now } = this.#engine.environment;
    const oldest = this.#runs[0]?.run.from;
    if (oldest === undefined) return;
    let lowest = this.committed;
    for (const node of alive) {
      if (node === self) continue;
      const announced = this.#progressOf(node);
      announced.slot = Math.max(announced.slot, oldest);
      const isDue =
        announced.isAwaited ||
        quorum.includes(node) ||
        (isTick && (now >= announced.dueAt || this.#areDistinct(announced.slot)));
      while (this.committed - announced.slot >= (isDue ? 1 : SLOTS_PER_ADVANCE)) {
        announced.slot = this.#advance(node, this.#runsAbove(announced.slot), announced.isAwaited);
        announced.dueAt = now + ADVANCE_INTERVAL_TICKS;
      }
      announced.isAwaited = false;
      lowest = Math.min(lowest, announced.slot);
    }
    if (lowest > oldest) this.#runs = this.#runs.slice(this.#indexAbove(lowest));
  }

  #progressOf(node: NodeId): Announced {
    return this.#announced.getOrInsertComputed(node, () => ({ slot: 0, dueAt: 0, isAwaited: false }));
  }

  #indexAbove(slot: number): number {
    return this.#runs.findLastIndex(({ run }) => run.to <= slot) + 1;
  }

  /** The runs of the advance that starts at the slot `from`. */
  #runsAbove(from: number): OpenRun[] {
    const runs = this.#runs.slice(this.#indexAbove(from));
    const last = runs.findIndex(({ run }) => run.to - from >= SLOTS_PER_ADVANCE);
    return last < 0 ? runs : runs.slice(0, last + 1);
  }

  /** Whether many slots above `from` are committed, and hardly any of the first ones have been superseded. */
  #areDistinct(from: number): boolean {
    const to = from + DISTINCT_SLOTS_PER_ADVANCE;
    if (this.committed < to) return false;
    let superseded = 0;
    for (const open of this.#runsAbove(from))
      for (let slot = open.run.from + 1; slot <= Math.min(to, open.run.to); slot += 1)
        if (open.isSuperseded(slot, this.committed)) superseded += 1;
    return superseded <= 1;
  }

  /** Sends `node` one advance over `runs`, or over the first ones if it would be too long. Returns the slot at which it ends. */
  #advance(node: NodeId, runs: readonly OpenRun[], isUrgent: boolean): number {
    const ballot = this.#ballot;
    const { from } = present(runs[0], 'the first run of an advance').run;
    const { to } = present(runs.at(-1), 'the last run of an advance').run;
    const asSent: { readonly from: number; to: number }[] = [];
    const whole: Run[] = [];
    const votes: NamedVote[] = [];
    const entries: EntryRow[] = [];
    let bytes = 0;
    const addAsSent = (start: number, end: number) => {
      const last = asSent.at(-1);
      if (last?.to === start) last.to = end;
      else asSent.push({ from: start, to: end });
    };
    for (const open of runs) {
      const wasSent = open.broadcast.asked.includes(node);
      if (wasSent && open.replaced === null) {
        addAsSent(open.run.from, open.run.to);
        continue;
      }
      // A whole run costs both nodes much less than single votes, unless most of it is out of date.
      if (
        open.replaced === null &&
        (2 * open.supersededBytes <= open.run.bytes.length || open.run.to === to)
      ) {
        whole.push(open.run);
        bytes += open.run.bytes.length;
        continue;
      }
      for (const proposed of open.run.votes) {
        const { counter } = proposed;
        const { slot } = proposed.vote;
        const higher = open.replaced?.get(slot);
        const vote = higher ?? proposed.vote;
        if (wasSent && higher === undefined) addAsSent(slot - 1, slot);
        else if (!open.isSuperseded(slot, to)) {
          votes.push(higher === undefined ? proposed : { counter, vote });
          bytes += sizeOf(this.#engine.machine, vote);
        } else if (hasEntries(vote)) {
          // A later vote replaces this one, but may have evicted its entries.
          for (const entry of rowsAbove(entriesOf(vote), counter, { ballot, slot: slot - 1 })) {
            entries.push(entry);
            bytes += sizeOfRow(entry);
          }
        }
      }
    }
    if (bytes > BYTES_PER_PAGE && runs.length > 1)
      return this.#advance(node, runs.slice(0, runs.length >> 1), isUrgent);
    this.#engine.send(
      node,
      { type: 'advance', ballot, from, to, asSent, runs: whole, votes, entries },
      !isUrgent,
    );
    return to;
  }
}
