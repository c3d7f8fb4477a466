/** A map that remembers at least the `capacity` latest keys, and at most twice as many. */
export class RecentMap<Value> {
  /** Dropping a whole generation is much cheaper than finding the oldest key of a Map again and again. */
  #recent = new Map<string, Value>();
  #older = new Map<string, Value>();
  readonly #capacity: number;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get(key: string): Value | undefined {
    return this.#recent.get(key) ?? this.#older.get(key);
  }

  set(key: string, value: Value): void {
    if (this.#recent.set(key, value).size <= this.#capacity) return;
    [this.#older, this.#recent] = [this.#recent, new Map()];
  }

  delete(key: string): void {
    this.#recent.delete(key);
    this.#older.delete(key);
  }
}

/** Like `RecentMap`, for a set of keys such as a counter's name with a hold's ID. */
export class RecentSet<Key extends readonly string[]> {
  readonly #keys: RecentMap<true>;

  constructor(capacity: number) {
    this.#keys = new RecentMap(capacity);
  }

  has(...key: Key): boolean {
    return this.#keys.get(textOf(key)) === true;
  }

  add(...key: Key): void {
    this.#keys.set(textOf(key), true);
  }

  delete(...key: Key): void {
    this.#keys.delete(textOf(key));
  }
}

function textOf(key: readonly string[]): string {
  return key.length === 1 ? (key[0] as string) : JSON.stringify(key);
}
