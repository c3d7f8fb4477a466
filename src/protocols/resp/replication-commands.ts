/**
 * WAIT, WAITAOF and ROLE. A write is acknowledged only after a majority has stored it, so there is nothing to wait for. Nodes
 * don't track which other nodes have a write, so the replies count only the copies that are certain to exist.
 */

import { HIGHEST } from '../../counter/limits/bounds.ts';
import type { NodeService } from '../../service/api/service.ts';
import { CommandError, integerIn } from './arguments.ts';
import { nodesOf } from './cluster-commands.ts';
import { array, bulk, integer } from './reply.ts';

/** A node without a majority vouches for nothing, because the writes before this command may have timed out. */
function copiesOf(service: NodeService): number {
  return service.isolation() === null ? service.copies : 0;
}

function checkTimeout(text: string | undefined, { now }: NodeService): void {
  const timeout = integerIn(text, 'timeout is not an integer or out of range');
  if (timeout < 0n) throw new CommandError('ERR timeout is negative');
  if (timeout + BigInt(now) > HIGHEST) throw new CommandError('ERR timeout is out of range');
}

/** `WAIT numreplicas timeout`. One of the copies stands for Redis's primary, and the others for its replicas. */
export function wait([, replicas, timeout]: readonly string[], service: NodeService): string {
  integerIn(replicas);
  checkTimeout(timeout, service);
  return integer(Math.max(0, copiesOf(service) - 1));
}

/** `WAITAOF numlocal numreplicas timeout`. `isFlushed` is whether writes reach the disk before they are acknowledged. */
export function waitaof(args: readonly string[], service: NodeService, isFlushed: boolean): string {
  const [, localText, replicas, timeout] = args;
  const local = integerIn(localText);
  if (local !== 0n && local !== 1n)
    throw new CommandError('ERR value is out of range, value must between 0 and 1');
  const negative = 'value is out of range, must be positive';
  if (integerIn(replicas, negative) < 0n) throw new CommandError(`ERR ${negative}`);
  checkTimeout(timeout, service);
  if (!isFlushed && local === 1n)
    throw new CommandError('ERR WAITAOF cannot be used when numlocal is set but --durability is not disk');
  const copies = isFlushed ? copiesOf(service) : 0;
  return array([integer(Math.min(1, copies)), integer(Math.max(0, copies - 1))]);
}

/** Every node accepts writes, so each reports itself as the primary. There are no replication offsets. */
export function role(service: NodeService): string {
  const replicas = nodesOf(service).filter(({ isSelf }) => !isSelf);
  const listed = replicas.map(({ host, port }) => array([host, `${port}`, '0'].map(bulk)));
  return array([bulk('master'), integer(0), array(listed)]);
}
