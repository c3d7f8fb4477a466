/** For a cluster that spans regions: which nodes are near this client, and how much longer its attempts may take. */
import type { Clock } from './clock.ts';
import { whenTimedOut } from './exchange.ts';
import {
  ATTEMPT_ROUND_TRIPS,
  MAX_SURVEY_INTERVAL_MS,
  MIN_SURVEY_INTERVAL_MS,
  NEAR_MS,
  PING_MARGIN_MS,
  PING_ROUND_TRIPS,
  ROUND_TRIP_SAMPLES,
  SURVEY_TIMEOUT_MS,
} from './limits.ts';
import type { Node } from './node.ts';

export class Distances {
  /** The orders in which to try the nodes: each rotation of the near ones, followed by the others, nearest first. */
  orders: readonly (readonly Node[])[] = [];
  far: readonly Node[] = [];
  readonly #clock: Clock;
  readonly #nodes: readonly Node[];
  /** The latest round trips from this client. Only the lowest counts, because others may include a handshake or a pause. */
  readonly #roundTrips = new Map<Node, readonly number[]>();
  /** The attempts that time out together share a ping. */
  readonly #pings = new Map<Node, { readonly until: number; readonly isReady: Promise<boolean> }>();
  /** Whether the orders are those for a cluster that spans regions. */
  #isSpread = false;
  #dueAt: number | null = null;
  #intervalMs = MIN_SURVEY_INTERVAL_MS;

  constructor(clock: Clock, nodes: readonly Node[]) {
    this.#clock = clock;
    this.#nodes = nodes;
    this.#update();
  }

  /** Within a data center, this sends nothing. */
  onCall(now: number): void {
    const isSpread = this.#farthestMs > 0;
    if (isSpread !== this.#isSpread) this.#update();
    if (!isSpread) return;
    // A short-lived client would gain nothing, and its process would have to wait for the responses.
    this.#dueAt ??= now + MIN_SURVEY_INTERVAL_MS;
    this.#survey(now);
  }

  /** Resolves with how much longer an attempt at `node` may take. Only a node that is responsive can be waiting for its peers. */
  async onTimeout(node: Node): Promise<number> {
    const [now, farthestMs] = [this.#clock.monotonic(), this.#farthestMs];
    // Otherwise, a new client whose attempts all take too long would never find out why.
    if (this.#nodes.every((one) => one.farthestMs === null)) this.#survey(now);
    if (farthestMs === 0) return 0;
    let shared = this.#pings.get(node);
    if (shared === undefined || shared.until <= now) {
      const distance = this.#roundTrips.has(node) ? this.#distanceOf(node) : farthestMs;
      const timeoutMs = PING_ROUND_TRIPS * distance + PING_MARGIN_MS;
      shared = { until: now + timeoutMs, isReady: ping(node, timeoutMs) };
      this.#pings.set(node, shared);
    }
    return (await shared.isReady) ? ATTEMPT_ROUND_TRIPS * farthestMs : 0;
  }

  get #farthestMs(): number {
    let farthest = 0;
    for (const { farthestMs } of this.#nodes) farthest = Math.max(farthest, farthestMs ?? 0);
    return farthest;
  }

  /** Measures all nodes in the background, unless it has done so recently. */
  #survey(now: number): void {
    if (now < (this.#dueAt ?? now)) return;
    this.#intervalMs = Math.min(2 * this.#intervalMs, MAX_SURVEY_INTERVAL_MS);
    this.#dueAt = now + this.#intervalMs;
    for (const node of this.#nodes) void this.#surveyNode(node);
  }

  async #surveyNode(node: Node): Promise<void> {
    await this.#measure(node);
    // This time, there is an open connection.
    if (node.farthestMs) await this.#measure(node);
  }

  /** A node that fails keeps its distance. Its cooldown makes calls avoid it, and ends sooner than the next survey. */
  async #measure(node: Node): Promise<void> {
    const start = this.#clock.monotonic();
    if (await ping(node, SURVEY_TIMEOUT_MS)) {
      const samples = [...(this.#roundTrips.get(node) ?? []), this.#clock.monotonic() - start];
      this.#roundTrips.set(node, samples.slice(-ROUND_TRIP_SAMPLES));
    } else node.farthestMs = null;
    this.#update();
  }

  readonly #distanceOf = (node: Node) => Math.min(SURVEY_TIMEOUT_MS, ...(this.#roundTrips.get(node) ?? []));

  #update(): void {
    const [nodes, distanceOf] = [this.#nodes, this.#distanceOf];
    this.#isSpread = this.#farthestMs > 0;
    // Within a data center, a difference is only load or noise.
    const limit = this.#isSpread ? Math.min(...nodes.map(distanceOf)) + NEAR_MS : Infinity;
    const near = nodes.filter((node) => distanceOf(node) <= limit);
    this.far = nodes.filter((node) => !near.includes(node)).sort((a, b) => distanceOf(a) - distanceOf(b));
    this.orders = near.map((_, first) => [...near.slice(first), ...near.slice(0, first), ...this.far]);
  }
}

/** Resolves with whether the node says in time that it is ready. */
function ping(node: Node, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = whenTimedOut(node.clock, timeoutMs, Infinity, () => {
      resolve(false);
      abort();
    });
    const abort = node.askIfReady((isReady) => {
      cancel();
      resolve(isReady);
    });
  });
}
