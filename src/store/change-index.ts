import type { Move, Table } from './table.ts';

/** Applying this many moves takes about a millisecond. */
const MAX_BUFFERED_MOVES = 1_024;

/**
 * Indexes counters by the change number of their chosen vote, so that a peer can ask what changed since a given number.
 * A busy counter gets a new number with every vote, but peers ask only every few seconds, so moves are buffered and
 * only the latest one is applied before a query or a checkpoint.
 */
export class ChangeIndex {
  readonly #table: Table<number, string>;
  #moves = new Map<string, { readonly from: number; to: number }>();

  constructor(table: Table<number, string>) {
    this.#table = table;
  }

  /** Buffers a move that is already durable in the journal. */
  move(counter: string, { from, to }: Move): void {
    const earlier = this.#moves.get(counter);
    if (earlier !== undefined) earlier.to = to;
    else if (this.#moves.set(counter, { from, to }).size >= MAX_BUFFERED_MOVES) this.update();
  }

  /** Applies the buffered moves to the table. */
  update(): void {
    if (this.#moves.size === 0) return;
    const table = this.#table;
    // Inserting keys in ascending order saves the memtable a sort.
    for (const [counter, { from, to }] of [...this.#moves].sort(([, a], [, b]) => a.to - b.to)) {
      if (from > 0) table.apply(table.remove(from));
      if (to > 0) table.apply(table.put(to, counter));
    }
    this.#moves = new Map();
  }
}
