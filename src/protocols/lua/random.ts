const MAX = 2 ** 31 - 1;

/** The state behind `math.random`. After `math.randomseed`, it yields the same numbers as in Redis, which uses lrand48. */
export class LuaRandom {
  #state: bigint | null = null;

  /** A seed lasts for one script, so that no script can choose another one's numbers. */
  reset(): void {
    this.#state = null;
  }

  seed(seed: number): void {
    this.#state = (BigInt(seed >>> 0) << 16n) | 0x330en;
  }

  /** A number in [0, 1). */
  next(): number {
    if (this.#state === null) return Math.random();
    this.#state = BigInt.asUintN(48, this.#state * 0x5deece66dn + 0xbn);
    return (Number(this.#state >> 17n) % MAX) / MAX;
  }
}
