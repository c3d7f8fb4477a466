import type { Operation } from '../counter/operation.ts';
import { GET } from '../counter/ops/get.ts';
import { dependsOnTime } from '../counter/state.ts';
import type { Environment } from '../paxos/environment.ts';
import type { Done } from './requests.ts';

export interface ExpiringRead {
  readonly environment: Pick<Environment, 'now'>;
  /** In ticks. */
  readonly deadline: number;
  /** Runs one read round. */
  readonly round: (done: Done) => void;
  readonly apply: (operation: Operation, done: Done) => void;
}

/**
 * A linearizable read of a counter that may have a TTL (docs/protocol.md, "Time").
 *
 * A read round can't conclude that a counter has expired: a renewal that was applied in time may still be in flight, and
 * the next proposer's clock may be slightly behind. So the first read that finds it expired commits the expiry, and
 * reads again if the proposer finds the counter alive. A read on a node whose clock is not synchronized does the same.
 */
export function readExpiring(read: ExpiringRead, done: Done): void {
  read.round((reply) => {
    if (reply.type !== 'read' || !dependsOnTime(reply.vote?.state)) return done(reply);
    const { from = 0, ends = Infinity } = reply.vote?.state.ops?.period ?? {};
    // The TTL may have been set after the round began.
    if (reply.isSynchronized && reply.time < ends)
      return done({ ...reply, time: Math.max(reply.time, from) });
    // Like any operation, a get removes an expired value from the state.
    read.apply(GET, (checked) => {
      const isGone = checked.type === 'applied' && !checked.result.value.exists;
      if (isGone && ends !== Infinity) done({ ...reply, time: ends });
      else if (checked.type === 'no time') done(checked);
      else if (read.environment.now < read.deadline) readExpiring(read, done);
      else done({ type: 'no majority', unresponsive: [], began: null });
    });
  });
}
