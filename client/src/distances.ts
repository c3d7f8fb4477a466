/** For a cluster that spans regions: which nodes are near this client, and how much longer its attempts may take. */
import {
  ATTEMPT_ROUND_TRIPS,
  MAX_SURVEY_INTERVAL_MS,
  MIN_SURVEY_INTERVAL_MS,
  NEAR_MS,
  ROUND_TRIP_SAMPLES,
  SURVEY_TIMEOUT_MS,
} from './limits.ts';
import type { ReplyHeaders } from './reply.ts';

export interface Surveyed {
  /** Its round trip to its farthest peer, according to its latest 200. Null before that, and after it has failed a survey. */
  farthestMs: number | null;
  /** Calls `done` at most once, with null unless the node is ready. Returns a function that aborts the request. */
  askIfReady(done: (headers: ReplyHeaders | null) => void): () => void;
}

interface Measured<N> {
  readonly node: N;
  /** The latest round trips from this client. Only the lowest counts, because others may include a handshake or a pause. */
  roundTrips: readonly number[];
  isLeader: boolean;
}

export class Distances<N extends Surveyed> {
  /** The orders in which to try the nodes: each rotation of the near ones, followed by the others, nearest first. */
  orders: readonly (readonly N[])[] = [];
  /** The order that starts with the leader. Null unless that is known to be distant. */
  viaLeader: readonly N[] | null = null;
  /** Whether the orders are those for a cluster that spans regions. */
  #isSpread = false;
  readonly #all: readonly Measured<N>[];
  #dueAt = 0;
  #intervalMs = MIN_SURVEY_INTERVAL_MS;

  constructor(nodes: readonly N[]) {
    this.#all = nodes.map((node) => ({ node, roundTrips: [], isLeader: false }));
    this.#update();
  }

  /** Within a data center, this sends nothing. */
  onCall(): void {
    const isSpread = this.#farthestMs > 0;
    if (isSpread !== this.#isSpread) this.#update();
    if (isSpread) this.#survey();
  }

  /** Returns how much longer the attempt may take. */
  onTimeout(): number {
    // Otherwise, a new client whose attempts all take too long would never find out why.
    if (this.#all.every(({ node }) => node.farthestMs === null)) this.#survey();
    return ATTEMPT_ROUND_TRIPS * this.#farthestMs;
  }

  get #farthestMs(): number {
    let farthest = 0;
    for (const { node } of this.#all) farthest = Math.max(farthest, node.farthestMs ?? 0);
    return farthest;
  }

  /** Measures all nodes in the background, unless it has done so recently. */
  #survey(): void {
    const now = performance.now();
    if (now < this.#dueAt) return;
    this.#dueAt = now + this.#intervalMs;
    this.#intervalMs = Math.min(2 * this.#intervalMs, MAX_SURVEY_INTERVAL_MS);
    for (const one of this.#all) void this.#surveyNode(one);
  }

  async #surveyNode(one: Measured<N>): Promise<void> {
    await this.#measure(one);
    // This time, there is an open connection.
    if (one.node.farthestMs) await this.#measure(one);
  }

  async #measure(one: Measured<N>): Promise<void> {
    const start = performance.now();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const headers = await new Promise<ReplyHeaders | null>((resolve) => {
      const abort = one.node.askIfReady(resolve);
      timer = setTimeout(() => {
        resolve(null);
        abort();
      }, SURVEY_TIMEOUT_MS);
    });
    clearTimeout(timer);
    one.node.farthestMs = headers && farthestOf(headers);
    one.isLeader = headers?.get('Quorate-Leader') === 'true';
    if (headers !== null)
      one.roundTrips = [...one.roundTrips, performance.now() - start].slice(-ROUND_TRIP_SAMPLES);
    this.#update();
  }

  #update(): void {
    const all = this.#all;
    this.#isSpread = this.#farthestMs > 0;
    // Within a data center, a difference is only load or noise.
    const limit = this.#isSpread ? Math.min(...all.map(distanceOf)) + NEAR_MS : Infinity;
    const near = all.filter((one) => distanceOf(one) <= limit);
    const far = all.filter((one) => !near.includes(one)).sort((a, b) => distanceOf(a) - distanceOf(b));
    const leader = far.find(({ isLeader }) => isLeader);
    this.viaLeader = leader ? [...new Set([leader, ...near, ...far])].map(({ node }) => node) : null;
    this.orders = near.map((_, first) =>
      [...near.slice(first), ...near.slice(0, first), ...far].map(({ node }) => node),
    );
  }
}

function distanceOf({ roundTrips }: Measured<unknown>): number {
  return Math.min(SURVEY_TIMEOUT_MS, ...roundTrips);
}

/** 0 within a data center, and for a node of version 1.1. */
export function farthestOf(headers: ReplyHeaders): number {
  return Number(headers.get('Quorate-Distance-Ms')) || 0;
}
