import type { Mutant } from './mutant.ts';

export const RESIZES_MUTANTS: readonly Mutant[] = [
  {
    name: 'a delayed resize undoes a later one',
    breaks: 'Holds, 7',
    from: 'revision < last.revision',
    to: 'false',
  },
  {
    name: 'a rejected resize is not stored',
    breaks: 'Holds, 7',
    from: 'isTransient(result)',
    to: "result.type !== 'counted'",
  },
  {
    name: 'a resize that finds no hold stores nothing',
    breaks: 'Holds, 7',
    from: ', write: rejectedHold(null)',
    to: '',
  },
  {
    name: 'a hold grows after a rejected commit',
    breaks: 'Holds, 8',
    from: 'if (hold.hasRejectedCommit)',
    to: 'if (false)',
  },
  {
    name: 'a growing hold competes with its old amount',
    breaks: 'Holds, 8',
    from: '{ ...value, holds: others }',
    to: 'value',
  },
  {
    name: 'a growing hold takes its tokens twice',
    breaks: 'Holds, 8',
    from: 'charged(meter, amount - paid)',
    to: 'charged(meter, amount)',
  },
  {
    name: 'a growing hold stays in its generation',
    breaks: 'Holds, 8',
    from: 'generation: others.generation,',
    to: '',
  },
  {
    name: 'a growing hold ignores the current plan',
    breaks: 'Holds, 8',
    from: 'plan.expiry === null',
    to: 'true',
  },
].map((mutant) => ({ ...mutant, file: 'counter/ops/resize-hold.ts', simulation: 'resizes' }));
