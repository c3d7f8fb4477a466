/** A set of sequence numbers, which are added in ascending order and are usually deleted in about that order too. */
export class OpenBatches {
  /** In ascending order of their magnitude. A deleted number is negated. */
  #sequences: number[] = [];
  /** All entries before this index are deleted. */
  #first = 0;
  #size = 0;

  add(sequence: number): void {
    this.#sequences.push(sequence);
    this.#size += 1;
  }

  delete(sequence: number): void {
    const sequences = this.#sequences;
    let [low, high] = [this.#first, sequences.length - 1];
    if (sequences[low] === sequence) high = low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (Math.abs(sequences[middle] as number) < sequence) low = middle + 1;
      else high = middle;
    }
    if (sequences[low] !== sequence) return;
    sequences[low] = -sequence;
    this.#size -= 1;
    while (this.#first < sequences.length && (sequences[this.#first] as number) < 0) this.#first += 1;
  }

  lowest(): number | undefined {
    // With more slack, each array would live long enough to be promoted.
    if (this.#sequences.length > 2 * this.#size + 64) {
      this.#sequences = this.#sequences.filter((sequence) => sequence > 0);
      this.#first = 0;
    }
    return this.#size === 0 ? undefined : this.#sequences[this.#first];
  }
}
