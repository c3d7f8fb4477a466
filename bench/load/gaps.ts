export interface Gap {
  readonly ms: number;
  /** True if the gap was still open when it was read, so `ms` is a lower bound. */
  readonly isOpen: boolean;
}

/** Tracks how long each counter was unavailable: the longest time between two of its successful increments. */
export class Gaps {
  readonly #served = new Map<string, number>();
  readonly #longest = new Map<string, number>();

  served(counter: string, now: number): void {
    const last = this.#served.get(counter);
    if (last !== undefined) {
      this.#longest.set(counter, Math.max(this.#longest.get(counter) ?? 0, now - last));
    }
    this.#served.set(counter, now);
  }

  /** Forgets all gaps, but keeps the time at which each counter was last served. */
  restart(): void {
    this.#longest.clear();
  }

  /** Each counter's longest gap so far, in ascending order. */
  longest(now: number): readonly Gap[] {
    const gaps = [...this.#served].map(([counter, last]): Gap => {
      const closed = this.#longest.get(counter) ?? 0;
      return closed < now - last ? { ms: now - last, isOpen: true } : { ms: closed, isOpen: false };
    });
    return sorted(gaps);
  }
}

export function sorted(gaps: readonly Gap[]): Gap[] {
  return gaps.toSorted((a, b) => a.ms - b.ms);
}
