import type { Move, Table } from './table.ts';

/** Counters whose moves wait. Applying that many takes about a millisecond. */
const MAX_BUFFERED_MOVES = 1_024;

/**
 * The counters by the number of the last change of their chosen vote. A busy counter moves with each vote, and
 * peers ask only every few seconds. So the table gets only its last move before a question or a checkpoint.
 */
export class ChangeIndex {
  readonly #table: Table<number, string>;
  #moves = new Map<string, { readonly from: number; to: number }>();

  constructor(table: Table<number, string>) {
    this.#table = table;
  }

  /** Notes a move that is durable in the journal. */
  move(counter: string, { from, to }: Move): void {
    const earlier = this.#moves.get(counter);
    if (earlier !== undefined) earlier.to = to;
    else if (this.#moves.set(counter, { from, to }).size >= MAX_BUFFERED_MOVES) this.update();
  }

  /** Applies all moves to the table. */
  update(): void {
    if (this.#moves.size === 0) return;
    const table = this.#table;
    // The table takes keys in order without sorting them.
    for (const [counter, { from, to }] of [...this.#moves].sort(([, a], [, b]) => a.to - b.to)) {
      if (from > 0) table.apply(table.remove(from));
      if (to > 0) table.apply(table.put(to, counter));
    }
    this.#moves = new Map();
  }
}
