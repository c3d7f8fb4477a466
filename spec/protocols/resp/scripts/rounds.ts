/** Builds rounds for the counter `k`. */
import { NOTHING } from '../../../../src/counter/value.ts';
import { scriptOf } from '../../../../src/protocols/resp/scripts/cache.ts';
import type { Job, ScriptCall, ScriptRound } from '../../../../src/protocols/resp/scripts/round.ts';

export const NOW = 1_700_000_000_123;

export function callOf(source: string, overrides: Partial<ScriptCall> = {}): ScriptCall {
  const script = scriptOf(source);
  return { type: 'script', script, keys: ['k'], args: [], version: 2, isReadOnly: false, ...overrides };
}

/** A string stands for a script. */
export function jobOf(caller: number, ...steps: (string | Job['steps'][number])[]): Job {
  return { caller, steps: steps.map((step) => (typeof step === 'string' ? callOf(step) : step)) };
}

export function roundOf(jobs: readonly Job[], overrides: Partial<ScriptRound> = {}): ScriptRound {
  return {
    counter: 'k',
    value: NOTHING,
    time: NOW,
    mayRead: true,
    mayWrite: true,
    hasPolicy: false,
    jobs,
    ...overrides,
  };
}
