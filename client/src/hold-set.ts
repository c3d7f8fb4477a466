import { MAX_HOLDS_IN_DOUBT } from './limits.ts';

/** A set of holds, each a counter's name and an ID. When it is full, it forgets the oldest. */
export class HoldSet {
  readonly #holds = new Set<string>();

  has(name: string, id: string): boolean {
    return this.#holds.has(JSON.stringify([name, id]));
  }

  add(name: string, id: string): void {
    const [oldest = ''] = this.#holds.add(JSON.stringify([name, id]));
    if (this.#holds.size > MAX_HOLDS_IN_DOUBT) this.#holds.delete(oldest);
  }

  delete(name: string, id: string): void {
    this.#holds.delete(JSON.stringify([name, id]));
  }
}
