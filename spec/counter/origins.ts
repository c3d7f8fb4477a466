import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { Counted } from '../../src/consensus/register/state.ts';
import { Origins } from '../../src/consensus/register/state.ts';

/** Builds Origins from entries. As in a Map, the last entry for an origin wins. */
export function originsOf(entries: Iterable<readonly [NodeId, Counted]>): Origins {
  let origins = new Origins();
  for (const [origin, counted] of entries) origins = origins.with(origin, counted);
  return origins;
}
