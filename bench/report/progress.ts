import { ProgressLine } from '../../src/app/cli/output.ts';

const REFRESH_INTERVAL_MS = 200;

/**
 * A one-line status on stderr that shows the current stage and its duration. It is silent unless stderr is a terminal.
 */
export class Progress {
  readonly #line = new ProgressLine();
  #timer: NodeJS.Timeout | undefined;

  /** Shows `what` until the next call. `detail` is called at each refresh. */
  show(what: string, detail: () => string = () => ''): void {
    this.clear();
    if (!process.stderr.isTTY) return;
    const since = performance.now();
    const draw = () =>
      this.#line.show(`${what} … ${((performance.now() - since) / 1_000).toFixed(0)} s ${detail()}`);
    draw();
    this.#timer = setInterval(draw, REFRESH_INTERVAL_MS).unref();
  }

  clear(): void {
    clearInterval(this.#timer);
    this.#line.end();
  }
}
