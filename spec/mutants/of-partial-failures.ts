import { inSimulation, type Mutant, type TestedMutant } from './mutant.ts';

/** Rules of docs/internals/protocol.md, "Partial failures". */
export const PARTIAL_MUTANTS: readonly Mutant[] = inSimulation('partial', [
  {
    name: 'a missing link is not relayed',
    breaks: 'Partial failures, 3',
    file: 'transport/mesh.ts',
    from: 'if (direct === null) return topology.bestRelay(self, address);',
    to: 'if (direct === null) return null;',
  },
  {
    name: 'a slow link is not bypassed',
    breaks: 'Partial failures, 3',
    file: 'transport/mesh.ts',
    from: 'route.avoidsDirectUntil = now + SLOW_LINK_COOLDOWN_MS;',
    to: 'route.avoidsDirectUntil = 0;',
  },
  {
    name: 'a slow disk is not measured',
    breaks: 'Partial failures, 1',
    file: 'transport/mesh.ts',
    from: 'history.add(disk + ',
    to: 'history.add(',
  },
  {
    name: 'reads wait for slow nodes',
    breaks: 'Partial failures, 5',
    file: 'paxos/reader.ts',
    from: 'this.#environment.isResponsive(node)',
    to: 'this.#environment.isLinked(node)',
  },
  {
    name: 'a degraded leader is trusted',
    breaks: 'Partial failures, 6',
    file: 'sync/election.ts',
    from: 'this.#distrusted = leader;',
    to: 'this.#distrusted = null;',
  },
  {
    name: 'a degraded node takes counters with its own ballots',
    breaks: 'Partial failures, 7',
    file: 'paxos/proposer.ts',
    from: 'if (deputy !== null) this',
    to: 'if (false) this',
  },
  {
    name: "a degraded node's queued ballots are not made obsolete",
    breaks: 'Partial failures, 7',
    file: 'sync/election.ts',
    from: 'this.#fenceAt = now + MIN_TERM_TICKS;',
    to: 'this.#fenceAt = Infinity;',
  },
  {
    name: 'a node that reaches a majority is always ready',
    breaks: 'Partial failures, 9',
    file: 'membership/report.ts',
    from: 'if (impairment !== null)',
    to: 'if (false)',
  },
]);

export const SCRIPTED_PARTIAL_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'a link that flaps counts as healthy',
    breaks: 'Partial failures, 1',
    file: 'transport/mesh.ts',
    from: 'if (isReopened && ',
    to: 'if (false && ',
    test: ['transport/mesh.test.ts', 'a node counts as slow if'],
  },
  {
    name: 'a tunnel continues after a lost segment',
    breaks: 'Partial failures, 4',
    file: 'transport/tunnel.ts',
    from: 'sequence !== this.#received',
    to: 'sequence === null',
    test: ['transport/mesh.test.ts', 'a tunnel that loses a segment'],
  },
  {
    name: 'a tunnel skips admission',
    breaks: 'Partial failures, 4',
    file: 'transport/tunnel.ts',
    from: '!this.#options.admits(theirs)',
    to: 'false',
    test: ['transport/mesh.test.ts', 'a peer that either end rejects'],
  },
  {
    name: 'a busy leader counts as slow',
    breaks: 'Partial failures, 1',
    file: 'transport/prober.ts',
    from: 'WORK_ALLOWANCE * (work',
    to: '0 * (work',
    test: ['transport/mesh.test.ts', 'a leader whose turns are long'],
  },
  {
    name: 'degraded leaders are replaced without end',
    breaks: 'Partial failures, 6',
    file: 'sync/election.ts',
    from: '&& !isTolerated ',
    to: '',
    test: ['transport/mesh.test.ts', 'leadership stops moving'],
  },
  {
    name: 'a page in flight is requested again',
    breaks: 'Partial failures, 8',
    file: 'cluster/environment.ts',
    from: 'dueAt + this.network.echoAge(node)',
    to: 'dueAt',
    test: ['transport/mesh.test.ts', 'a catch-up over narrow links'],
  },
];
