import { inSimulation, type Mutant } from './mutant.ts';

/** Rules of docs/internals/state-machine.md, "Operations". */
export const OPERATIONS_MUTANTS: readonly Mutant[] = inSimulation('operations', [
  {
    name: 'results use a different time than the one the batch was applied at',
    breaks: 'Operations, 2',
    file: 'counter/state/state.ts',
    from: '{ origin, number, before, time, verdicts };',
    to: '{ origin, number, before, time: 0, verdicts };',
  },
  {
    name: 'a batch forgets how much of each limit was used',
    breaks: 'Operations, 1',
    file: 'counter/state/state.ts',
    from: 'const initial = currentValue(state, context);',
    to: 'const initial = { ...currentValue(state, context), meters: [] };',
  },
  {
    name: 'a counter still exists after it expires',
    breaks: 'Operations, 5',
    file: 'counter/value.ts',
    from: 'return afterFixedTtl(value, live, now);',
    to: 'return { ...afterFixedTtl(value, live, now), exists: true };',
  },
  {
    name: 'an increment does not recreate a deleted counter',
    breaks: 'Operations, 5',
    file: 'counter/state/state.ts',
    from: '{ total, exists: true, ttl',
    to: '{ total, exists: state.exists, ttl',
  },
  {
    name: 'an operation is applied although its condition fails',
    breaks: 'Operations, 6',
    file: 'counter/value.ts',
    from: 'for (const condition of conditions) if (!isMet(condition, value, next)) return false;',
    to: '',
  },
  {
    name: 'a compare-and-set ignores the expected total',
    breaks: 'Operations, 6',
    file: 'counter/value.ts',
    from: '? total === condition.total :',
    to: '? true :',
    simulation: 'basic',
  },
  {
    name: 'a restore overwrites an existing counter',
    breaks: 'Restoring',
    file: 'counter/ops/restore.ts',
    from: 'hasData(current) && !overwrite',
    to: 'false',
    simulation: 'basic',
  },
  {
    name: 'every operation restarts the window',
    breaks: 'Operations, 7',
    file: 'counter/value.ts',
    from: "if (ttl !== null && (expiry.type === 'lifetime' || expiry.keepsFirst)) return ttl;",
    to: '',
  },
  {
    name: 'an absolute expiry is treated as relative',
    breaks: 'Operations, 7',
    file: 'counter/value.ts',
    from: "const from = expiry.type === 'at' ? 0 : now;",
    to: 'const from = now;',
  },
]);
