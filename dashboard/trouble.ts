/** What the state of the cluster means for the counters that the dashboard shows. It doesn't use the DOM. */
import { diagnose, hasMajority } from './health.ts';
import type { View } from './model.ts';

/** Why a customer's calls can fail whatever their plan says. */
export interface Trouble {
  /** Whether the serving node may have missed writes. The pages show its own copy, which it serves even then. */
  readonly isStale: boolean;
  /** A sentence. */
  readonly reason: string;
}

/** `failure` is why the latest status couldn't be loaded. Null if nothing is wrong that concerns every customer. */
export function troubleIn(view: View | null, failure: string | null): Trouble | null {
  if (view === null || failure !== null)
    return { isStale: true, reason: 'The state of the cluster is unknown.' };
  if (!hasMajority(view))
    return { isStale: true, reason: 'This node has no majority, so it cannot decide calls.' };
  const { ready, reason } = view.cluster.own;
  if (!ready) return { isStale: true, reason: `This node is not ready: ${reason}.` };
  const critical = diagnose(view).find(({ severity }) => severity === 'critical');
  return critical === undefined ? null : { isStale: false, reason: `${critical.headline}.` };
}

/** Figures that were loaded from a stale copy stay stale until they are loaded again. */
export function troubleOfFigures(now: Trouble | null, whenLoaded: Trouble | null): Trouble | null {
  return whenLoaded?.isStale && !now?.isStale ? whenLoaded : now;
}
