/** A set of keys, such as a counter's name with a hold's ID. It remembers at least the `capacity` latest, and at most twice as many. */
export class RecentSet<Key extends readonly string[]> {
  /** Dropping a whole generation is much cheaper than finding the oldest key of a Set again and again. */
  #recent = new Set<string>();
  #older = new Set<string>();
  readonly #capacity: number;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  has(...key: Key): boolean {
    const text = textOf(key);
    return this.#recent.has(text) || this.#older.has(text);
  }

  add(...key: Key): void {
    if (this.#recent.add(textOf(key)).size <= this.#capacity) return;
    [this.#older, this.#recent] = [this.#recent, new Set()];
  }

  delete(...key: Key): void {
    const text = textOf(key);
    this.#recent.delete(text);
    this.#older.delete(text);
  }
}

function textOf(key: readonly string[]): string {
  return key.length === 1 ? (key[0] as string) : JSON.stringify(key);
}
