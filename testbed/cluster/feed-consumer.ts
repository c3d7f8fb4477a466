/** A consumer of the change feed that crashes and switches nodes, and checks what the feed promises. */
import { type ChangedCounter, Quorate } from '../../clients/js/src/quorate.ts';
import type { SeededRandom } from '../random.ts';

/** How long a consumer stays with one node, and the share of its pages after which it crashes without storing the cursor. */
const [STAY_MS, CRASHES] = [1_000, 0.1];
const PAGE = 20;

interface Row {
  readonly name?: string;
  /** An export also has idempotency keys, which have none. */
  readonly value?: unknown;
  readonly expiresAt?: Date | string | null;
}

export class FeedConsumer {
  readonly counts = { changes: 0, deletions: 0, resets: 0 };
  readonly #prefix: string;
  readonly #rising: string;
  readonly #copy = new Map<string, ChangedCounter>();
  readonly #highest = new Map<string, bigint>();
  #cursor = '';

  /** The counters under the prefix `rising` must only grow, so that an older state has a lower value. */
  constructor(prefix: string, rising: string) {
    this.#prefix = prefix;
    this.#rising = rising;
  }

  /** Follows one of `urls` after another, including nodes that are down or cut off. Throws if a counter goes back to an older state. */
  async run(urls: readonly string[], random: SeededRandom, stopped: AbortSignal): Promise<void> {
    const nodes = urls.map((url) => new Quorate({ nodes: [url] }));
    while (!stopped.aborted) {
      const signal = AbortSignal.any([stopped, AbortSignal.timeout(STAY_MS)]);
      const options = { prefix: this.#prefix, after: this.#cursor, limit: PAGE, signal };
      for await (const page of random.pick(nodes).follow(options)) {
        if (page.reset) this.#copy.clear();
        this.counts.resets += Number(page.reset);
        for (const change of page.changes) this.#apply(change);
        if (random.chance(CRASHES)) break;
        this.#cursor = page.cursor;
      }
    }
  }

  /** The counters that are only in the copy, or only in the body of an export. */
  differences(exported: string): string[] {
    const rows = exported.trimEnd().split('\n');
    const theirs = this.#linesOf(rows.map((row): Row => JSON.parse(row)));
    if (theirs.size === 0) return ['the export has no followed counter'];
    return [...theirs.symmetricDifference(this.#linesOf([...this.#copy.values()]))];
  }

  #apply(change: ChangedCounter): void {
    const { name, value, deleted } = change;
    const highest = this.#highest.get(name) ?? value;
    if (value < highest) throw new Error(`the feed has ${name} at ${value} after ${highest}`);
    if (name.startsWith(this.#rising)) this.#highest.set(name, value);
    if (deleted) this.#copy.delete(name);
    else this.#copy.set(name, change);
    this.counts[deleted ? 'deletions' : 'changes'] += 1;
  }

  /** One line for each followed counter that hasn't expired. */
  #linesOf(rows: readonly Row[]): Set<string> {
    const now = Date.now();
    return new Set(
      rows.flatMap(({ name, value, expiresAt }) => {
        const ends = expiresAt ? Number(new Date(expiresAt)) : Infinity;
        const isLive = name?.startsWith(this.#prefix) && value != null && ends > now;
        return isLive ? [`${name} ${value} until ${ends}`] : [];
      }),
    );
  }
}
