import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Clock, PauseOptions, Timer } from '../src/base/clock.ts';

/** The Unix time at which a test starts, unless it chooses another. No calendar period ends near it. */
export const START_TIME = Date.parse('2027-01-13T10:20:00Z');

/** A clock that stands still until the test advances it. */
export class FakeClock implements Clock {
  readonly #wall: { now: number };
  /** Not 0, which code may use for "long ago". */
  #monotonic = 1_000_000;
  /** The pending timers, by when they are due, and then in the order in which they were set. Some tests have ten thousand. */
  readonly #due: FakeTimer[] = [];

  /** A test can make the wall clock jump by changing `wall.now`. That fires no timer, as on a real machine. */
  constructor(wall = { now: START_TIME }) {
    this.#wall = wall;
  }

  readonly wall = (): number => this.#wall.now;

  readonly monotonic = (): number => this.#monotonic;

  readonly setTimeout = (run: () => void, ms: number): Timer => this.#start(run, ms, false);

  readonly setInterval = (run: () => void, ms: number): Timer => this.#start(run, ms, true);

  readonly clear = (timer: unknown): void => {
    if (!(timer instanceof FakeTimer)) return;
    timer.isCleared = true;
    this.#remove(timer);
  };

  readonly pause = (ms: number, { signal }: PauseOptions = {}): Promise<void> =>
    new Promise((resolve, reject) => {
      const abort = () => {
        this.clear(timer);
        reject(new DOMException('The operation was aborted', { name: 'AbortError', cause: signal?.reason }));
      };
      const timer = this.setTimeout(() => {
        signal?.removeEventListener('abort', abort);
        resolve();
      }, ms);
      if (signal?.aborted) abort();
      else signal?.addEventListener('abort', abort, { once: true });
    });

  readonly timeout = (ms: number): AbortSignal => {
    const controller = new AbortController();
    const reason = new DOMException('The operation was aborted due to timeout', 'TimeoutError');
    this.setTimeout(() => controller.abort(reason), ms);
    return controller.signal;
  };

  /** How long each pending timer still has to wait, shortest first. */
  get pending(): number[] {
    return this.#due.map(({ dueAt }) => dueAt - this.#monotonic);
  }

  /** The first of `pending`, or Infinity. */
  get untilNext(): number {
    return (this.#due[0]?.dueAt ?? Infinity) - this.#monotonic;
  }

  /** Lets `ms` pass, and fires the timers that become due, in order. No promise or I/O runs between two of them. */
  advance(ms: number): void {
    const end = this.#monotonic + ms;
    while (this.#fireNext(end));
  }

  /** Like `advance`, but the event loop gets a turn before each timer and at the end, so that code which awaits a timer can set its next one. */
  async elapse(ms: number): Promise<void> {
    const end = this.#monotonic + ms;
    do await nextTurn();
    while (this.#fireNext(end));
  }

  /** Lets `ms` pass as it does while a process is stopped or its event loop is blocked. The timers that become due fire late, at the next `advance`. */
  freeze(ms: number): void {
    this.#wall.now += ms;
    this.#monotonic += ms;
  }

  /** Moves to the next timer and fires it. If none is due by `end`, moves there and returns false. */
  #fireNext(end: number): boolean {
    const [first] = this.#due;
    const next = first !== undefined && first.dueAt <= end ? first : null;
    // A timer may have advanced the clock itself, to stand for slow work.
    const passed = Math.max(0, (next?.dueAt ?? end) - this.#monotonic);
    this.#wall.now += passed;
    this.#monotonic += passed;
    if (next === null) return false;
    this.#due.shift();
    if (next.repeats) next.refresh();
    next.run();
    return true;
  }

  #start(run: () => void, ms: number, repeats: boolean): Timer {
    // Node.js treats delays like this too.
    const delay = ms >= 1 && ms < 2 ** 31 ? Math.ceil(ms) : 1;
    const timer: FakeTimer = new FakeTimer(run, repeats, () => {
      this.#remove(timer);
      timer.dueAt = this.#monotonic + delay;
      this.#due.splice(this.#countDueBy(timer.dueAt), 0, timer);
    });
    return timer.refresh();
  }

  #remove(timer: FakeTimer): void {
    const index = this.#due.indexOf(timer, this.#countDueBy(timer.dueAt - 1));
    if (index >= 0) this.#due.splice(index, 1);
  }

  /** How many timers are due at or before `time`. */
  #countDueBy(time: number): number {
    let [low, high] = [0, this.#due.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#due[middle] as FakeTimer).dueAt <= time) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

class FakeTimer implements Timer {
  readonly run: () => void;
  readonly repeats: boolean;
  isCleared = false;
  dueAt = Infinity;
  readonly #schedule: () => void;

  constructor(run: () => void, repeats: boolean, schedule: () => void) {
    this.run = run;
    this.repeats = repeats;
    this.#schedule = schedule;
  }

  refresh(): this {
    if (!this.isCleared) this.#schedule();
    return this;
  }

  unref(): this {
    return this;
  }
}
