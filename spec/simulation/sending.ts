import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import type { History } from './history.ts';

/** A counter message at the moment it is sent, along with the sender's state. */
export interface Sending {
  readonly from: NodeId;
  readonly counter: string;
  readonly message: CounterMessage;
  /** The register on the sender's disk, or null if it has none for this counter. */
  readonly durable: CounterRegister | null;
  readonly history: History;
  readonly now: number;
}
