import * as fc from 'fast-check';

export function holds<T>(property: fc.Property<T>, numRuns = 300): Promise<void> {
  return fc.assert(property, { numRuns });
}
