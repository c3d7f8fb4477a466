/** Lets a client split a long scan into short requests, so that it can show progress, and fail over without starting again. */

import type { Clock } from '../../../base/clock.ts';
import { PAGED_SCAN_MS, RECORDS_PER_PAGED_SCAN } from '../../../base/limits.ts';
import { flag } from '../query.ts';

export const PAGED = flag(
  'paged',
  `Stops after about ${PAGED_SCAN_MS} ms or ${RECORDS_PER_PAGED_SCAN} records. The response then covers only the names up to \`next\`.`,
);

/** Call the result with the number of records of each step. It returns whether the request may take another. */
export function scanBudget(isPaged: boolean, clock: Clock): (records: number) => boolean {
  const deadline = clock.monotonic() + PAGED_SCAN_MS;
  let left = RECORDS_PER_PAGED_SCAN;
  return (records) => {
    left -= records;
    return !isPaged || (left > 0 && clock.monotonic() < deadline);
  };
}
