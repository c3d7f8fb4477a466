/** Keeps repeated events from filling the log: lets each text through once in `pauseMs`. */
export class Seldom {
  readonly #pauseMs: number;
  readonly #last = new Map<string, number>();

  constructor(pauseMs: number) {
    this.#pauseMs = pauseMs;
  }

  isDue(text: string): boolean {
    const now = performance.now();
    for (const [said, at] of this.#last) if (now - at >= this.#pauseMs) this.#last.delete(said);
    if (this.#last.has(text)) return false;
    this.#last.set(text, now);
    return true;
  }
}
