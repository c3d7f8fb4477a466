import { CLOCKS_DIFFER_MS, TELL_TIME_EVERY } from '../limits.ts';
import type { NodeName } from '../paxos/ballot.ts';

interface ClocksOptions {
  /** The clock of this machine: milliseconds since 1970. */
  readonly clock: () => number;
  /** The nodes of the cluster, this one among them. */
  readonly nodes: () => readonly NodeName[];
  /** Called once when this node's clock turns out to be wrong. */
  readonly wrong: (reason: string) => void;
}

/**
 * The time that all nodes of a cluster go by, for windows and keys: the median of their clocks. So one wrong clock changes
 * nothing. While this node's clock is about right, it is taken as it is.
 */
export class Clocks {
  readonly #options: ClocksOptions;
  /** Milliseconds by which the clock of each other node was ahead of this one the last two times that it was heard. */
  readonly #ahead = new Map<NodeName, readonly [last: number, before: number]>();
  /** Milliseconds by which most clocks are ahead of this one; 0 if that is little. */
  #correction = 0;
  #ticks = 0;

  constructor(options: ClocksOptions) {
    this.#options = options;
  }

  /** The clock of this machine: milliseconds since 1970. */
  get own(): number {
    return this.#options.clock();
  }

  /** The time of the cluster: milliseconds since 1970. */
  get now(): number {
    return this.own + this.#correction;
  }

  /** A link to `node` comes up. Its clock is compared at once if it was never heard, before this node leads a counter. */
  linkUp(node: NodeName, time: number | undefined): void {
    if (time === undefined || this.#ahead.has(node)) return;
    this.heard(node, time);
    this.#compare();
  }

  /** Records a reading without comparing it: after a pause of this process, all readings arrive late. */
  heard(node: NodeName, time: number): void {
    const ahead = time - this.own;
    this.#ahead.set(node, [ahead, this.#ahead.get(node)?.[0] ?? ahead]);
  }

  tick(): void {
    this.#ticks += 1;
    if (this.#ticks % TELL_TIME_EVERY === 0) this.#compare();
  }

  #compare(): void {
    // A delay makes a clock seem behind. So the higher reading is the better one (RFC 5905, section 10).
    const others = this.#options.nodes().flatMap((node) => {
      const readings = this.#ahead.get(node);
      return readings === undefined ? [] : Math.max(...readings);
    });
    const ahead = [0, ...others].sort((a, b) => a - b);
    const median = ahead[Math.floor((ahead.length - 1) / 2)] ?? 0;
    const wasRight = this.#correction === 0;
    // A clock at the limit would be right and wrong by turns.
    const isRight = Math.abs(median) < (wasRight ? CLOCKS_DIFFER_MS : CLOCKS_DIFFER_MS / 2);
    this.#correction = isRight ? 0 : median;
    if (!wasRight || this.#correction === 0) return;
    const seconds = Math.round(Math.abs(median) / 1_000);
    const order = median > 0 ? 'behind' : 'ahead of';
    this.#options.wrong(`it is ${seconds} s ${order} the clocks of the other nodes`);
  }
}
