import type { Mutant, TestedMutant } from './mutant.ts';

/** Rules of docs/protocol.md, "Assignments" and "Closed periods". */
export const POLICIES_MUTANTS: readonly Mutant[] = [
  {
    name: 'a proposer does not check the assumed assignment',
    breaks: 'Assignments, 2',
    file: 'counter/state.ts',
    from: 'batch.assumed !== undefined && batch.assumed !== assignment',
    to: 'false',
  },
  {
    name: 'a batch that assumed no assignment is not checked',
    breaks: 'Assignments, 2',
    file: 'counter/state.ts',
    from: 'batch.assumed !== undefined &&',
    to: 'batch.assumed &&',
  },
  {
    name: 'a skipped batch is answered as if it were applied',
    breaks: 'Assignments, 3',
    file: 'counter/operation-batcher.ts',
    from: 'if (outcome.isSkipped)',
    to: 'if (false)',
  },
  {
    name: 'a replayed plan change is applied again',
    breaks: 'Assignments, 4',
    file: 'counter/state.ts',
    from: '!verdict.isReplay && ',
    to: '',
  },
  {
    name: 'no-plan is answered from a stale state',
    breaks: 'Assignments, 5',
    file: 'counter/operation-batcher.ts',
    from: 'this.#replica.read({ request: OWN_READ, all: false, isEager, deadline });',
    to: `if (chosen === null && requests.every(hasPolicy))
      this.readFinished({ type: 'read', vote: null, time: environment.time, isSynchronized: true });
    else this.#replica.read({ request: OWN_READ, all: false, isEager, deadline });`,
  },
  {
    name: 'a read stands in for clearing an assignment',
    breaks: 'Assignments, 5',
    file: 'counter/operation-batcher.ts',
    from: 'state.assignment !== NO_ASSIGNMENT && kindOf(requested).assigns !== null',
    to: 'false',
  },
  {
    name: 'a counter with an assignment is purged',
    breaks: 'Assignments, 6',
    file: 'counter/state.ts',
    from: 'if (state.assignment !== NO_ASSIGNMENT) return null;',
    to: '',
  },
  {
    name: 'a delete clears the assignment',
    breaks: 'Assignments, 6',
    file: 'counter/ops/delete.ts',
    from: 'assigns: null',
    to: "assigns: { after: () => '' }",
  },
  {
    name: 'shadow mode charges an amount over the limit',
    breaks: 'Assignments, 7',
    file: 'counter/bounds.ts',
    from: 'meters: NO_METERS, others, holds, isOverLimit: true',
    to: 'meters, others: others.filter(isClosedPeriod), holds, isOverLimit: true',
  },
  {
    name: 'a period is dropped when it ends',
    breaks: 'Closed periods, 1',
    file: 'counter/meters.ts',
    from: "now < droppedAt(one) ? withStatus(one, 'ended') : null",
    to: 'null',
  },
  {
    name: 'a clock that is behind starts an ended period again',
    breaks: 'Closed periods, 2',
    file: 'counter/meters.ts',
    from: 'if (one.id === id) after =',
    to: 'if (false) after =',
  },
  {
    name: 'a set erases the history',
    breaks: 'Closed periods, 3',
    file: 'counter/ops/set.ts',
    from: 'closedEarly(value.meters)',
    to: '[]',
  },
  {
    name: 'a commit is charged to the open period',
    breaks: 'Closed periods, 4',
    file: 'counter/ops/commit-hold.ts',
    from: 'const reserved = isLive ? covered : 0n;',
    to: 'const reserved = isLive && value.meters.some((one) => hold.meters.includes(one.tag) && now < one.ends) ? covered : 0n;',
  },
  {
    name: 'a refund lowers a closed period',
    breaks: 'Closed periods, 4',
    file: 'counter/meters.ts',
    from: "(one.type === 'bucket' || isClosed(one))",
    to: "one.type === 'bucket'",
  },
  {
    name: 'a period is final while a hold is live',
    breaks: 'Closed periods, 5',
    file: 'counter/usage.ts',
    from: ' && heldIn(unsettled, tag) === 0n',
    to: '',
  },
  {
    name: 'a period is final as soon as it ends',
    breaks: 'Closed periods, 5',
    file: 'counter/usage.ts',
    from: 'finalizedAt - FINAL_AFTER_MS',
    to: 'finalizedAt',
  },
  {
    name: 'a report reads a snapshot from a majority without finalizing',
    breaks: 'Closed periods, 6',
    file: 'node/core.ts',
    from: 'if (all) this.finalize(',
    to: 'if (false) this.finalize(',
  },
  {
    name: 'finalizing does not wait for the leader',
    breaks: 'Closed periods, 6',
    file: 'sync/snapshots.ts',
    from: ' || node === highest?.ballot.node',
    to: '',
  },
  {
    name: 'finalizing ignores the slots in flight',
    breaks: 'Closed periods, 6',
    file: 'sync/snapshots.ts',
    from: 'this.#options.term()?.lastProposed',
    to: 'commitPoint',
  },
].map((mutant) => ({ ...mutant, isOfPolicies: true }));

export const SCRIPTED_POLICIES_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'finalizing ignores a higher ballot',
    breaks: 'Closed periods, 6',
    file: 'sync/snapshots.ts',
    from: 'if (compareBallots(commitPoint?.ballot ?? null, shared.highest) < 0) return;',
    to: '',
    test: ['sync/finalize.test.ts', "a finalized period doesn't change if the vote is in a higher ballot"],
  },
  {
    name: 'an origin resolves a policy with a clock that is not synchronized',
    breaks: 'Assignments, 1',
    file: 'counter/operation-batcher.ts',
    from: '!environment.isSynchronized &&',
    to: 'false &&',
    test: ['engine/policies.test.ts', 'an origin whose clock is wrong'],
  },
];
