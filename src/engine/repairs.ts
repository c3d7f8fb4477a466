import { MAX_CONCURRENT_REPAIRS } from '../limits.ts';
import type { Cache } from './cache.ts';
import type { Done } from './requests.ts';

/** Refreshes values that may be old ("read repair" in DeCandia et al., Dynamo, 2007, section 5). */
export class Repairs {
  readonly #cache: Cache;
  readonly #read: (counter: string, done: Done) => void;
  #inFlight = 0;

  constructor(cache: Cache, read: (counter: string, done: Done) => void) {
    this.#cache = cache;
    this.#read = read;
  }

  /** A client has got the value of `counter`. Starts a read round if the value may be old. */
  shown(counter: string): void {
    if (this.#inFlight >= MAX_CONCURRENT_REPAIRS || !this.#cache.isInDoubt(counter)) return;
    this.#inFlight += 1;
    this.#read(counter, ({ type }) => {
      this.#inFlight -= 1;
      if (type === 'read') this.#cache.confirm(this.#cache.peek(counter));
    });
  }
}
