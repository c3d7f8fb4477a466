import { queryObjects } from 'node:v8';
import type { Listing } from '../../../src/service/api/service.ts';
import { plain } from './test-service.ts';

/** A `list` with two pages. When the second is read, it notes how many values of the first are still in memory. */
export function trackedPages() {
  class Tracked {}
  const retained: number[] = [];
  const list = (after: string | null): Listing => {
    if (after === null)
      return {
        type: 'page',
        values: [['a', Object.assign(new Tracked(), plain(1n))]],
        records: ['a'],
        next: 'a',
      };
    retained.push(queryObjects(Tracked, { format: 'count' }));
    return { type: 'page', values: [], records: [], next: null };
  };
  return { list, retained };
}
