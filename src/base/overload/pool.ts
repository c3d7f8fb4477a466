/** Divides a limited resource among tokens, so that neither one token nor any number of less privileged ones can use it up. */
import { type PoolLimits, RANKS } from '../limits.ts';
import { quote } from '../observe/quote.ts';

/** 0 is the most privileged. See `RANKS`. */
export type Rank = (typeof RANKS)[keyof typeof RANKS];

export interface Holder {
  /** The token's name. It is empty on a node without tokens, where one holder stands for all clients. */
  readonly name: string;
  readonly rank: Rank;
}

export interface Refusal {
  /** The holders of this rank and below are in the way. Null if the holder is at its own limit. */
  readonly rank: Rank | null;
  readonly reason: string;
}

export class Pool {
  readonly #what: string;
  readonly #limits: PoolLimits;
  /** A reload can change a token's rank, so a holding keeps the one that it was charged to. */
  readonly #holdings = new WeakMap<Holder, { count: number; rank: Rank }>();
  /** For each rank, what it and all less privileged ones hold together. */
  readonly #used: [number, number, number] = [0, 0, 0];

  /** `what` names the units in error messages, such as `concurrent reports`. */
  constructor(what: string, limits: PoolLimits) {
    this.#what = what;
    this.#limits = limits;
  }

  /** Null if `holder` may take `count` more. */
  refusal(holder: Holder, count = 1): Refusal | null {
    const { name, rank } = holder;
    const { together, each, anonymous } = this.#limits;
    const own = name === '' ? anonymous : each[rank];
    if ((this.#holdings.get(holder)?.count ?? 0) + count > own)
      return this.#refusal(
        null,
        `${name === '' ? 'this node' : `token ${quote(name)}`} reached its limit`,
        own,
      );
    for (let at = rank; at >= 0; at -= 1) {
      if (this.#used[at] + count <= together[at]) continue;
      const who = at === RANKS.global ? 'this node reached its' : 'the tokens for prefixes reached their';
      return this.#refusal(at, `${who} limit`, together[at]);
    }
    return null;
  }

  /** Takes `count` more, unless that is refused. */
  acquire(holder: Holder, count = 1): Refusal | null {
    const refusal = this.refusal(holder, count);
    if (refusal === null) this.add(holder, count);
    return refusal;
  }

  release(holder: Holder, count = 1): void {
    this.add(holder, -count);
  }

  /** Takes `count` more, regardless of the limits. */
  add(holder: Holder, count: number): void {
    let holding = this.#holdings.get(holder);
    if (holding === undefined) {
      holding = { count: 0, rank: holder.rank };
      this.#holdings.set(holder, holding);
    } else if (holding.count === 0) holding.rank = holder.rank;
    holding.count += count;
    for (let at = 0 as Rank; at <= holding.rank; at += 1) this.#used[at] += count;
  }

  #refusal(rank: Rank | null, reached: string, limit: number): Refusal {
    return { rank, reason: `${reached} of ${limit} ${this.#what}; retry later` };
  }
}
