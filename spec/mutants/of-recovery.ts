import type { Mutant, TestedMutant } from './mutant.ts';

const SIMULATED: readonly Mutant[] = [
  {
    name: 'nothing recovers a request',
    breaks: 'Recovery, 1',
    file: 'node/core.ts',
    from: 'this.#recovery.tick();',
    to: '',
  },
  {
    name: 'a fence stores nothing',
    breaks: 'Recovery, 1',
    file: 'counter/ops/fence-hold.ts',
    from: '      write,\n',
    to: 'write: content ?? undefined,',
  },
  {
    name: 'recovery aborts because a reply is missing',
    breaks: 'Recovery, 1',
    file: 'api/recovery.ts',
    from: "attempt.fate === 'unknown'",
    to: 'false',
  },
  {
    name: 'a full store rejects a fence',
    breaks: 'Recovery, 2',
    file: 'counter/ops/fence-hold.ts',
    from: 'ignoresMaxKeys: true,',
    to: '',
  },
  {
    name: 'a deleted part counts late',
    breaks: 'Recovery, 2',
    file: 'counter/ops/commit-hold.ts',
    from: ' && hold.request === undefined',
    to: '',
  },
  {
    name: 'an unfinished hold expires',
    breaks: 'Recovery, 3',
    file: 'counter/ops/hold.ts',
    from: ': unfinishedExpiry(keyTime)',
    to: ': expiryOf(now, operation.ttl)',
  },
  {
    name: 'a decision expires by the clock',
    breaks: 'Recovery, 4',
    file: 'counter/entries/keys.ts',
    from: 'entry.expiresAt > stored.horizon || ',
    to: '',
  },
  {
    name: 'the horizon passes an unfinished hold',
    breaks: 'Recovery, 4',
    file: 'sync/horizon.ts',
    from: 'Math.min(time, this.oldestPlacement)',
    to: 'time',
  },
  {
    name: 'each round has its own deadline',
    breaks: 'Recovery, 5',
    file: 'counter/batching/operation-batcher.ts',
    from: 'operation.key.startedAt ?? Infinity',
    to: 'Infinity',
  },
  {
    name: 'a fence does not renew its entry',
    breaks: 'Recovery, 6',
    file: 'counter/ops/fence-hold.ts',
    from: '      write,\n',
    to: 'write: content === null ? write : undefined,',
  },
  {
    name: 'an export finishes no requests',
    breaks: 'Recovery, 11',
    file: 'backup/finished-requests.ts',
    from: 'recover(send, row, () => {});',
    to: '',
  },
];

/** The rules of docs/internals/protocol.md, "Recovery". They run in the simulation with entries. */
export const RECOVERY_MUTANTS: readonly Mutant[] = SIMULATED.map((mutant) => ({
  ...mutant,
  isOfEntries: true,
}));

const TESTS = 'api/recovery.test.ts';

/** These need a history that a random search rarely finds. */
export const SCRIPTED_RECOVERY_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'the horizon ends a hold that still reserves',
    breaks: 'Recovery, 3',
    file: 'counter/entries/keys.ts',
    from: ' || isReserving',
    to: '',
    test: [TESTS, '3: a hold is recovered even if'],
  },
  {
    name: 'an obsolete hold is never purged',
    breaks: 'Recovery, 3',
    file: 'sync/horizon.ts',
    from: 'return this.#isObsolete(row);',
    to: 'return false;',
    test: [TESTS, '3: a node that missed the outcome'],
  },
  {
    name: 'a node that is behind raises the horizon',
    breaks: 'Recovery, 4',
    file: 'sync/horizon.ts',
    from: 'this.#snapshots.barrier(',
    to: '((done) => done(null))(',
    test: [TESTS, '4: a node that missed'],
  },
  {
    name: 'an attempt has no start time',
    breaks: 'Recovery, 5',
    file: 'api/attempt.ts',
    from: 'startedAt < Infinity',
    to: 'false',
    test: [TESTS, '5: a paused coordinator'],
  },
  {
    name: 'a half-expired key counts again',
    breaks: 'Recovery, 7',
    file: 'api/attempt.ts',
    from: ' || this.#isHalfExpired',
    to: '',
    test: [TESTS, '7: a key that has expired on only one counter is a mismatch if that counter has room'],
  },
  {
    name: 'the digest ignores the names',
    breaks: 'Recovery, 8',
    file: 'api/keys.ts',
    from: 'hashOf(amounts, names)',
    to: 'hashOf(amounts)',
    test: [TESTS, '8: requests for different counters'],
  },
  {
    name: 'recovery ignores the legacy hash',
    breaks: 'Recovery, 9',
    file: 'api/recovery.ts',
    from: 'attempt.fallbackDigest !== null',
    to: 'false',
    test: [TESTS, '9: recovery agrees with a request from 1.0 after a retry with the same'],
  },
  {
    name: 'a snapshot ignores its second survey',
    breaks: 'Recovery, 10',
    file: 'sync/snapshots.ts',
    from: 'compareBallots(survey.highest?.ballot ?? null, ballot) <= 0',
    to: 'true',
    test: [TESTS, '10: a snapshot includes'],
  },
  {
    name: 'an import does not wait for recovery',
    breaks: 'Recovery, 12',
    file: 'sync/horizon.ts',
    from: 'awaited.has(key)',
    to: 'false',
    test: [TESTS, '12: an import waits'],
  },
  {
    name: 'a part that looks full is not tried first',
    breaks: 'Several counters, 1',
    file: 'api/all-or-nothing.ts',
    from: '=> this.#looksFull(name)',
    to: '=> false',
    test: [TESTS, 'a user who is over their own limit'],
  },
];
