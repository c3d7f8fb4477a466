/** The node that receives a calendar limit computes its periods, and proposers take them as they are. */

import type { ClusterTime } from '../cluster/clocks.ts';
import type { Bounds } from '../counter/limits/bounds.ts';
import { periodEnds } from '../counter/limits/calendar.ts';
import { boundsIn } from '../counter/operation.ts';
import type { WriteRequest } from './execute.ts';

type Clock = Pick<ClusterTime, 'now' | 'isSet'>;

/**
 * Whether `request` may have periods from this machine's wall clock, which stands in for cluster time after a start. If it is
 * a year ahead, a monthly limit would not reset for a year.
 */
export function usesWallClock(request: WriteRequest, clock: Clock): boolean {
  if (request.type === 'sum') return false;
  if (request.type === 'all or nothing') return request.parts.some((part) => hasUnsurePeriod(part, clock));
  return request.operations.some((operation) => hasUnsurePeriod(boundsIn(operation), clock));
}

/** A large batch takes several turns to parse, so the node may have gained cluster time since it computed a period. */
function hasUnsurePeriod(bounds: Bounds | null, clock: Clock): boolean {
  if (bounds === null) return false;
  return bounds.limits.some(
    (limit) =>
      limit.type === 'calendar' &&
      (!clock.isSet || limit.ends[0] > (periodEnds(limit.calendar, clock.now)?.[0] ?? Infinity)),
  );
}
