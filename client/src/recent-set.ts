/** A set of keys, such as a counter's name with a hold's ID. When it is full, it forgets the oldest. */
export class RecentSet<Key extends readonly string[]> {
  readonly #keys = new Set<string>();
  readonly #capacity: number;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  has(...key: Key): boolean {
    return this.#keys.size > 0 && this.#keys.has(JSON.stringify(key));
  }

  add(...key: Key): void {
    if (this.#keys.add(JSON.stringify(key)).size <= this.#capacity) return;
    const [oldest = ''] = this.#keys;
    this.#keys.delete(oldest);
  }

  delete(...key: Key): void {
    this.#keys.delete(JSON.stringify(key));
  }
}
