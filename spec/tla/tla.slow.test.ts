import test from 'ava';
import { fullTest } from '../extent.ts';
import { check, checkModel, readConfig, readModule } from './check.ts';
import { models } from './models.ts';
import { termMutations } from './terms/mutations.ts';

const module = readModule();

for (const [name, { isSmall, distinct }] of Object.entries(models)) {
  if (!isSmall) continue;
  (name.startsWith('liveness') ? fullTest : test)(
    `model ${name} satisfies its invariants in all ${distinct} states`,
    (t) => {
      const verdict = checkModel(name);
      t.is(verdict.violation, null, verdict.trace.at(-1));
      t.is(verdict.distinct, distinct);
    },
  );
}

// No mutation of a small model violates OneStatePerVote, but those of the larger models do so within a few steps.
for (const mutation of termMutations) {
  const { name, model, caughtBy } = mutation;
  if (!models[model].isSmall && caughtBy !== 'OneStatePerVote') continue;
  test(`model ${model} catches mutation ${name}`, (t) => {
    t.is(checkModel(model, mutation).violation, caughtBy);
  });
}

test('a syntax error or a missing constant throws instead of passing', (t) => {
  const config = readConfig('ballots');
  t.throws(() => check(module.replace('Init ==', 'Init =='.repeat(2)), config), { message: /ParseError/ });
  t.throws(() => check(module, config.replace('Nodes = {1, 2, 3}', '')), { message: /Nodes/ });
});
