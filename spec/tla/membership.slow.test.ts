/** Checks the small membership models. membership/README.md lists all models and their results. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { fullTest } from '../extent.ts';
import { check } from './check.ts';

function read(file: string): string {
  return readFileSync(new URL(`membership/${file}`, import.meta.url), 'utf8');
}

/** Models of the final design that finish within seconds. */
for (const [module, model, distinct] of [
  ['Membership', 'swap', 887],
  ['Membership', 'shrink', 888],
  ['Membership', 'grow', 1_672],
  ['DepartingNode', 'departing', 532],
  ['Moved', 'moved-pair', 70],
  ['ConflictingLists', 'lists', 418],
  ['ConflictingLists', 'lists-change', 1_344],
  ['ConflictingLists', 'lists-slow', 1_242],
  ['Rejoin', 'rejoin', 1_968],
  ['Clones', 'clones', 768],
  ['JoiningNode', 'joining', 29],
  ['Restored', 'restored', 468],
] as const) {
  (distinct > 1_000 ? fullTest : test)(
    `model ${model} satisfies its invariants in all ${distinct} states`,
    (t) => {
      const verdict = check(read(`${module}.tla`), read(`${model}.cfg`));
      t.is(verdict.violation, null, verdict.trace.at(-1));
      t.is(verdict.distinct, distinct);
    },
  );
}

/** Models with a simpler rule than the final design. Each must produce a counterexample. */
for (const [module, model, invariant] of [
  ['DepartingNode', 'departing-watermark-only', 'Includes202'],
  ['Moved', 'moved-naive', 'MovedNodesServe'],
  ['Moved', 'moved-latest', 'MovedNodesServe'],
  ['WipedAfterMove', 'later-listed', 'NoEmptyDatabase'],
  ['WipedAfterMove', 'later-reached', 'NoEmptyDatabase'],
  ['ConflictingLists', 'lists-change-naive', 'NoSecondDatabase'],
  ['ConflictingLists', 'lists-slow-voters', 'IsRecoverable'],
  ['Rejoin', 'rejoin-forgets', 'No200IsLost'],
  ['Clones', 'clones-naive', 'NoTwoMajorities'],
  ['Clones', 'clones-asks-only', 'NoTwoMajorities'],
  ['JoiningNode', 'joining-naive', 'No200IsDropped'],
  ['JoiningNode', 'joining-asked-once', 'NodesCanJoin'],
  ['Restored', 'restored-naive', 'RestoredNodesServe'],
  ['Restored', 'restored-votes-only', 'RestoredNodesServe'],
  ['Restored', 'restored-backup-only', 'RestoredNodesServe'],
  ['Restored', 'restored-everyone', 'WipedNodesStop'],
] as const) {
  fullTest(`model ${model} violates ${invariant}`, (t) => {
    t.is(check(read(`${module}.tla`), read(`${model}.cfg`)).violation, invariant);
  });
}
