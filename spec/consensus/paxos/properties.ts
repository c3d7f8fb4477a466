import fc from 'fast-check';

/** Fixed, so that every run generates the same cases. */
const SEED = 1998;

export function holds<T>(property: fc.IProperty<T>, numRuns = 300): void {
  fc.assert(property, { seed: SEED, numRuns });
}
