import type { Mutant } from './mutant.ts';
import { OF_COUNTERS } from './of-counters.ts';
import { OF_MEMBERS } from './of-members.ts';
import { OF_OPERATIONS } from './of-operations.ts';
import { OF_PAXOS } from './of-paxos.ts';
import { OF_TIME } from './of-time.ts';

/** After a change to the simulation, `npm run mutants` finds the seeds and invariants anew. */
export const MUTANTS: readonly Mutant[] = [
  ...OF_PAXOS,
  ...OF_COUNTERS,
  ...OF_MEMBERS,
  ...OF_OPERATIONS,
  ...OF_TIME,
];
