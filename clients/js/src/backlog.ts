/** What waits to be sent to a node. Urgent entries go first, but while others wait too, the two kinds take turns, so neither starves. */
export class Backlog<T extends { readonly since: number }> {
  readonly #urgent: T[] = [];
  readonly #ordinary: T[] = [];
  /** How many entries a kind may send in its turn. */
  readonly #turn: number;
  /** The entries sent since both kinds began to wait. */
  #sent = 0;

  constructor(turn: number) {
    this.#turn = turn;
  }

  get length(): number {
    return this.#urgent.length + this.#ordinary.length;
  }

  get hasUrgent(): boolean {
    return this.#urgent.length > 0;
  }

  /** The newest entry that is not urgent. */
  get last(): T | undefined {
    return this.#ordinary.at(-1);
  }

  /** Within each kind, entries are ordered by `since`. */
  push(entry: T, isUrgent = false): void {
    if (this.#isUncontended) this.#sent = 0;
    const entries = isUrgent ? this.#urgent : this.#ordinary;
    if ((entries.at(-1) ?? entry).since <= entry.since) return void entries.push(entry);
    let [low, high] = [0, entries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((entries[middle] as T).since <= entry.since) low = middle + 1;
      else high = middle;
    }
    entries.splice(low, 0, entry);
  }

  /** Removes the next entry. Call `countSent` unless it is dropped, which must not use up a turn. */
  shift(isOnlyUrgent = false): T | undefined {
    if (isOnlyUrgent) return this.#urgent.shift();
    const isUrgentTurn = this.#sent % (2 * this.#turn) < this.#turn;
    return isUrgentTurn
      ? (this.#urgent.shift() ?? this.#ordinary.shift())
      : (this.#ordinary.shift() ?? this.#urgent.shift());
  }

  /** Removes up to `count` of the newest entries that are not urgent. */
  takeLast(count: number): T[] {
    return count > 0 ? this.#ordinary.splice(-count) : [];
  }

  countSent(): void {
    this.#sent += 1;
  }

  /** Removes all entries. */
  clear(): T[] {
    return [...this.#urgent.splice(0), ...this.#ordinary.splice(0)];
  }

  get #isUncontended(): boolean {
    return this.#urgent.length === 0 || this.#ordinary.length === 0;
  }
}
