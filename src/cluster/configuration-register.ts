import type { NodeId } from '../paxos/ballot.ts';
import type { Machine } from '../paxos/environment.ts';
import type { Configuration } from './configuration.ts';

/** The types of the write-once register that holds a cluster's next configuration. */
export interface ConfigurationTypes {
  /** Null until a configuration is proposed. */
  readonly state: Configuration | null;
  readonly command: Proposal;
  readonly outcome: Configuration;
  /** This register has no pending commands. */
  readonly watermark: null;
}

export interface Proposal {
  readonly origin: NodeId;
  readonly configuration: Configuration;
}

/** The first proposal wins. A proposer that finds an existing vote proposes that configuration instead of its own. */
export const configurationMachine: Machine<ConfigurationTypes> = {
  zero: null,
  apply: (state, { configuration }) => state ?? configuration,
  needsTime: () => false,
  origin: ({ origin }) => origin,
  isSameLane: (proposal, other) => proposal.origin === other.origin,
  isLater: () => true,
  counts: (state) => state !== null,
  outcome: (state) => state,
  without: (state) => state,
  covers: () => true,
};
