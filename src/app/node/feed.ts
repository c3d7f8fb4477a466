/** Opens the change feed of a node's core, and turns its votes into the values that clients see. */

import {
  type ChangesQuery,
  foundersOf,
  type SnapshotFailure,
  stalenessOf,
  storeFailed,
} from '../../consensus/index.ts';
import { stateIn } from '../../counter/machine.ts';
import { hasTtl, valueIn, visibleState } from '../../counter/state/state.ts';
import { latestValue } from '../../counter/value.ts';
import type { Unavailable } from '../../service/api/execute.ts';
import type { ChangedCounter, Feed } from '../../service/api/feed.ts';
import { isShadowName } from '../../service/api/names.ts';
import { failureOf, isolated, NO_TIME, type Reasons, unavailable } from '../../service/api/reasons.ts';
import type { CounterCore } from '../../service/counter-core.ts';
import type { ServedNode } from './served-node.ts';
import { servingCore, unavailableReason } from './standing.ts';

const AHEAD =
  'this node has not reached the cursor yet; retry. If that persists on every node, their disks were rolled back, and you must start over without a cursor';

export async function openFeed(
  node: ServedNode,
  reasons: Reasons,
  mayWait: () => boolean,
): Promise<Feed | Unavailable> {
  const core = servingCore(node);
  if (core === null) return isolated(unavailableReason(node));
  const obstacle = obstacleOf(node, core);
  if (obstacle !== null) return obstacle;
  const failure = await new Promise<SnapshotFailure | null>((resolve) => core.changes.sync(resolve));
  if (failure !== null) return failureOf(failure, reasons);
  return {
    type: 'feed',
    founders: foundersOf(core.members.membership),
    latest: core.changes.latest,
    mayWait,
    read: (query) => obstacleOf(node, core) ?? read(node, core, query),
  };
}

/** Why `core` may be missing changes, or null. A node without a majority would leave its consumers waiting in vain. */
function obstacleOf(node: ServedNode, core: CounterCore): Unavailable | null {
  if (node.failure !== null) return unavailable(storeFailed(node.failure));
  if (node.core !== core) return isolated(unavailableReason(node));
  const staleness = stalenessOf(core);
  return staleness === null ? null : core.status.hasMajority ? unavailable(staleness) : isolated(staleness);
}

function read(
  { clusterClock }: ServedNode,
  core: CounterCore,
  query: ChangesQuery,
): ReturnType<Feed['read']> {
  const reply = core.changes.read(query);
  if (reply.type === 'purged') return reply;
  if (reply.type === 'failed') return unavailable(storeFailed(reply.error));
  if (reply.type === 'ahead') return unavailable(AHEAD);
  const { now, isSynchronized } = clusterClock;
  const changes: ChangedCounter[] = [];
  for (const { counter: name, chosen } of reply.changes) {
    if (isShadowName(name)) continue;
    const state = visibleState(stateIn(chosen), core.status.closed);
    // A clock that is ahead would report a live counter as deleted, and no later change would correct that.
    if (!isSynchronized && hasTtl(state)) return unavailable(NO_TIME);
    changes.push({ name, ...latestValue(valueIn(state), now), assignment: state.assignment });
  }
  return { ...reply, changes };
}
