/** The production code that the search runs. `patched.ts` loads a copy of this module for each mutant. */
export { NodeEnvironment } from '../../src/cluster/environment.ts';
export { Counter } from '../../src/counter/register/counter.ts';
export { counterMachine } from '../../src/counter/register/machine.ts';
export { SharedRegisters } from '../../src/engine/shared.ts';
export { Effects } from '../../src/paxos/effects.ts';
export { Election } from '../../src/sync/election.ts';
export { Follower } from '../../src/sync/follower.ts';
