/** The operator's side of a handover: addresses instead of IDs, and a bound on the wait. See src/consensus/sync/placement.ts. */

import type { Clock } from '../../base/clock.ts';
import { HANDOVER_TIMEOUT_TICKS, TICK_MS } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { type Address, type MoveResult, membersOf } from '../../consensus/index.ts';
import type { ConfigFailure } from '../../service/api/service.ts';
import type { CounterCore } from '../../service/counter-core.ts';

/** A core that has failed or been replaced gets no more ticks, and would never call back. */
function within<T>(clock: Clock, fallback: T, begin: (done: (result: T) => void) => void): Promise<T> {
  const timeout = clock.pause(1.5 * TICK_MS * HANDOVER_TIMEOUT_TICKS, { ref: false }).then(() => fallback);
  return Promise.race([new Promise<T>(begin), timeout]);
}

/** Returns a function that takes the current leader, and logs each new one. A vacancy is either brief, or logged as `not ready`. */
export function leaderLog(log: Log): (leader: Address | null) => void {
  let previous: Address | undefined;
  return (leader) => {
    if (leader === null || leader === previous) return;
    log('info', 'leader changed', { leader, previous });
    previous = leader;
  };
}

/** Resolves once another node leads, or none can take over. */
export function handOver(core: CounterCore, clock: Clock): Promise<void> {
  return within<void>(clock, undefined, (done) => core.leadership.retire(done));
}

/** See `NodeService.moveLeader`. */
export async function moveLeader(
  core: CounterCore,
  address: Address | null,
  clock: Clock,
): Promise<ConfigFailure | null> {
  const { voters } = membersOf(core.members.membership);
  // A member may have moved to the address of a dead one.
  const listed = voters.filter((voter) => voter.address === address);
  const target = listed.find(({ name }) => core.status.alive.has(name)) ?? listed[0];
  if (address !== null && target === undefined) {
    const members = voters.map((voter) => voter.address).join(', ');
    return { type: 'conflict', reason: `${address} is not a member; the members are ${members}` };
  }
  const name = address ?? 'the leader';
  const result = await within<MoveResult>(clock, 'timed out', (done) =>
    core.leadership.move(target?.name ?? null, done),
  );
  switch (result) {
    case 'moved':
      return null;
    case 'unfit':
      return { type: 'conflict', reason: `${name} is unreachable, slow, stopping or still catching up` };
    case 'busy':
      return { type: 'conflict', isTransient: true, reason: 'the leadership is already changing' };
    case 'timed out':
      return { type: 'undecided', reason: `${name} did not confirm the change in time; check GET /leader` };
  }
}
