import { REPAIRS_AT_ONCE } from '../limits.ts';
import type { Counters } from './cache.ts';
import type { Done } from './requests.ts';

/** Refreshes values that may be old ("read repair" in DeCandia et al., Dynamo, 2007, section 5). */
export class Repairs {
  readonly #counters: Counters;
  readonly #read: (counter: string, done: Done) => void;
  #underWay = 0;

  constructor(counters: Counters, read: (counter: string, done: Done) => void) {
    this.#counters = counters;
    this.#read = read;
  }

  /** A client has got the value of `counter`. Starts a read round if the value may be old. */
  shown(counter: string): void {
    if (this.#underWay >= REPAIRS_AT_ONCE || !this.#counters.isInDoubt(counter)) return;
    this.#underWay += 1;
    this.#read(counter, ({ type }) => {
      this.#underWay -= 1;
      if (type === 'read') this.#counters.confirm(this.#counters.peek(counter));
    });
  }
}
