import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import type { History } from './history.ts';

/** A message about one counter at the moment in which it leaves, with the sender's state. */
export interface Sending {
  readonly from: NodeId;
  readonly counter: string;
  readonly message: CounterMessage;
  /** The register on the disk of `from`; null if it has none for this counter. */
  readonly durable: CounterRegister | null;
  readonly history: History;
  readonly now: number;
}
