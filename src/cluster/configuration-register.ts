import type { NodeId } from '../paxos/ballot.ts';
import type { Machine } from '../paxos/environment.ts';
import type { Configuration } from './configuration.ts';

/** The next configuration of a cluster as a replicated register. It is written once. */
export interface ConfigurationTypes {
  /** Null until a configuration is proposed. */
  readonly state: Configuration | null;
  readonly command: Proposal;
  readonly outcome: Configuration;
  /** Nothing is pending here. */
  readonly watermark: null;
}

export interface Proposal {
  readonly origin: NodeId;
  readonly configuration: Configuration;
}

/** The first proposal stays. A proposer that finds a vote proposes that configuration, not its own. */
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
