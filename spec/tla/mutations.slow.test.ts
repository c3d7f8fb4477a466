import test from 'ava';
import { fullTest } from '../extent.ts';
import { checkModel, readModule } from './check.ts';
import { moduleOf } from './models.ts';
import { mutate } from './mutate.ts';
import { mutations } from './mutations.ts';

/** `npm run tlc -- --mutations` checks that each one is caught. */
test('every mutation still applies to its module', (t) => {
  for (const mutation of mutations) {
    const module = readModule(moduleOf(mutation.model));
    t.not(mutate(module, mutation), module, mutation.name);
  }
});

/** tla-checker catches each mutation of these models within a few seconds. */
const IN_CI = [
  'entries/sweep',
  'holds/resize',
  'recovery/race',
  'policies/plans',
  'policies/periods',
  'policies/moves',
  'store/one-register',
  'terms/runs-late',
  'terms/runs-acknowledged',
  'terms/runs-rounds',
  'terms/runs-takeover',
  'terms/runs-catch-up',
  'terms/runs-leader-catch-up',
  'terms/runs-replace',
  'terms/shared-steady',
  'terms/shared-at-voter',
  'terms/shared-after-purge',
  'terms/shared-grow',
  'terms/shared-replace',
];
const CHEAP = [...IN_CI, 'recovery/expiry', 'recovery/overlap', 'time/steps'];

for (const mutation of mutations.filter(({ model }) => CHEAP.includes(model))) {
  const { name, model, caughtBy } = mutation;
  (IN_CI.includes(model) ? test : fullTest)(`model ${model} catches mutation ${name}`, (t) => {
    t.is(checkModel(model, mutation).violation, caughtBy);
  });
}

test('a mutation is rejected unless its text occurs exactly once', (t) => {
  const mutation = { name: 'it', model: 'ballots', caughtBy: 'OneChain' } as const;
  const module = readModule();
  t.throws(() => mutate(module, { ...mutation, replace: [['no such text', '']] }), {
    message: /occurs 0 times/,
  });
  t.throws(() => mutate(module, { ...mutation, replace: [['UNCHANGED', '']] }), {
    message: /^it: occurs \d+ times/,
  });
});
