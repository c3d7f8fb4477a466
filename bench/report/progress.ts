const REFRESH_INTERVAL_MS = 200;
const CLEAR = '\r\x1b[K';

/**
 * A one-line status on stderr that shows the current stage and its duration. It is silent unless stderr is a terminal.
 */
export class Progress {
  #timer: NodeJS.Timeout | null = null;

  /** Shows `what` until the next call. `detail` is called at each refresh. */
  show(what: string, detail: () => string = () => ''): void {
    this.clear();
    if (!process.stderr.isTTY) return;
    const since = performance.now();
    const draw = () => {
      const seconds = ((performance.now() - since) / 1_000).toFixed(0);
      const text = `${what} … ${seconds} s ${detail()}`;
      process.stderr.write(`${CLEAR}${text.slice(0, (process.stderr.columns ?? 80) - 1)}`);
    };
    draw();
    this.#timer = setInterval(draw, REFRESH_INTERVAL_MS);
    this.#timer.unref();
  }

  clear(): void {
    if (this.#timer === null) return;
    clearInterval(this.#timer);
    this.#timer = null;
    process.stderr.write(CLEAR);
  }
}
