import { inSimulation, type Mutant, type TestedMutant } from './mutant.ts';

const IF_UNCHANGED = 'counter/ops/if-unchanged.ts';
const NET_EFFECT = 'counter/net-effect.ts';
const BATCHER = 'consensus/batching/batcher.ts';
const RUNNER = 'protocols/resp/scripts/runner.ts';

/** Rules of docs/internals/state-machine.md, "Scripts". */
export const SCRIPTS_MUTANTS: readonly Mutant[] = inSimulation('scripts', [
  {
    name: 'scripts are committed although the total has changed',
    breaks: 'Scripts, 2',
    file: IF_UNCHANGED,
    from: 'total === expected.total && ',
    to: '',
  },
  {
    name: 'scripts are committed although the TTL has changed',
    breaks: 'Scripts, 2',
    file: IF_UNCHANGED,
    from: ' && hasSameTtl',
    to: '',
  },
  {
    name: 'scripts are committed although the holds have changed',
    breaks: 'Scripts, 2',
    file: IF_UNCHANGED,
    from: ' && up === expected.up && down === expected.down',
    to: '',
  },
  {
    name: 'a script gets its reply despite a conflict',
    breaks: 'Scripts, 3',
    file: RUNNER,
    from: "if (reply.result.type === 'counted')",
    to: 'if (true)',
  },
  {
    name: 'the net effect of scripts has only their last addition',
    breaks: 'Scripts, 2',
    file: NET_EFFECT,
    from: '(effect.amount ?? 0n) + result.applied',
    to: 'result.applied',
  },
  {
    name: 'a script that writes nothing is not validated',
    breaks: 'Scripts, 4',
    file: RUNNER,
    from: "basis.source === 'read'",
    to: 'true',
  },
  {
    name: 'a conflict reserves no vote',
    breaks: 'Reservations, 1',
    file: 'consensus/paxos/reservation.ts',
    from: 'machine.conflicts(state, command, time)',
    to: 'false',
  },
  {
    name: 'the proposer does not apply a retry first',
    breaks: 'Reservations, 1',
    file: 'consensus/paxos/backlog.ts',
    from: '[command, ...commands.toSpliced(at, 1)];',
    to: 'commands.toSpliced(at, 1, command);',
  },
  {
    name: 'the origin does not wait for a retry',
    breaks: 'Scripts, 5',
    file: BATCHER,
    from: 'environment.now + environment.reservation(environment.self)',
    to: '0',
  },
  {
    name: 'the origin does not send a retry first',
    breaks: 'Scripts, 5',
    file: BATCHER,
    from: '[this.#callers.add(write), ...lane.plain]',
    to: '[...lane.plain, this.#callers.add(write)]',
  },
  {
    name: 'a retry ignores the rest of the vote that rejected it',
    breaks: 'Scripts, 5',
    file: RUNNER,
    from: '{ ...found, ...latest }',
    to: 'found',
  },
  {
    name: 'a vote rejects all conflicting batches',
    breaks: 'Reservations, 2',
    file: 'consensus/paxos/backlog.ts',
    from: 'if (this.reservation !== null) return false;',
    to: 'if (this.reservation !== null) return true;',
  },
  {
    name: "the proposer's reservation never expires",
    breaks: 'Reservations, 3',
    file: 'consensus/paxos/reservation.ts',
    from: 'environment.now + environment.reservation(machine.origin(this.#conflict));',
    to: 'Infinity;',
  },
  {
    name: 'the origin waits for a retry forever',
    breaks: 'Scripts, 7',
    file: BATCHER,
    from: 'environment.reservation(environment.self)',
    to: 'Infinity',
  },
]);

const NET_EFFECT_TEST = ['counter/scripts.slow.test.ts', 'the net effect of any commands'] as const;

/** These need values or commands that the simulation rarely or never has. */
export const SCRIPTED_SCRIPTS_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'scripts are committed although the kind of TTL has changed',
    breaks: 'Scripts, 2',
    file: IF_UNCHANGED,
    from: ' && endsAfterSet === expected.endsAfterSet',
    to: '',
    test: ['counter/scripts.slow.test.ts', 'if-unchanged is rejected after a change of the kind of TTL'],
  },
  {
    name: 'the net effect of scripts omits an expiry in the past',
    breaks: 'Scripts, 2',
    file: NET_EFFECT,
    from: 'if (expires) writes.push(EXPIRE_NOW);',
    to: '',
    test: NET_EFFECT_TEST,
  },
  {
    name: 'the net effect of a SET is an addition, which keeps the meters',
    breaks: 'Scripts, 2',
    file: NET_EFFECT,
    from: " || own.total === 'replaced'",
    to: '',
    test: NET_EFFECT_TEST,
  },
];
