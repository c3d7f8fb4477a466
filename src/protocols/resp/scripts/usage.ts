import type { MemoryBudget } from '../../../base/overload/memory-budget.ts';

/** Charges the memory of one connection's scripts to their token, even after the connection has closed. */
export class ScriptUsage {
  readonly #memory: MemoryBudget;
  /** The token of the scripts in flight, if any, and the bytes that were reported for it: in all, and as orphaned. */
  #token: string | null = null;
  #bytes = 0;
  #orphanedBytes = 0;

  constructor(memory: MemoryBudget) {
    this.#memory = memory;
  }

  setToken(token: string | null): void {
    if (token === this.#token) return;
    this.report(0, true);
    this.#token = token;
  }

  report(bytes: number, isClosed: boolean): void {
    if (this.#token === null) return;
    const { scripts, orphaned } = this.#memory;
    scripts.add(this.#token, bytes - this.#bytes);
    this.#bytes = bytes;
    if (!isClosed) return;
    orphaned.add(this.#token, bytes - this.#orphanedBytes);
    this.#orphanedBytes = bytes;
  }
}
