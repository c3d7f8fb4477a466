/** What waits to be sent to a node. Urgent entries go first, but while others wait too, the two kinds take turns, so neither starves. */
export class Backlog<T> {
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

  push(entry: T, isUrgent = false): void {
    if (this.#isUncontended) this.#sent = 0;
    (isUrgent ? this.#urgent : this.#ordinary).push(entry);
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
