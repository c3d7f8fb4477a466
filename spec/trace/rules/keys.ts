/** Steps with idempotency keys: each sender gets the verdict of a chosen state on its key. */
import { type KeyUse, type KeyVerdict, NO_KEYS, verdictOn } from '../../../src/counter/keys.ts';
import { digestOf } from '../../../src/counter/operation.ts';
import type { CounterEvent } from '../../../src/trace/events.ts';
import { amountOf, stepsOf, useOf } from '../names.ts';
import { demand } from '../refusal.ts';
import type { CounterSpec } from '../state.ts';

type Answered = Extract<CounterEvent, { readonly event: 'operations answered' }>;

export function keySealed(spec: CounterSpec, name: string, text: string): void {
  const [step, ...more] = stepsOf(text);
  const { digest } = useOf(name);
  demand(
    step !== undefined && more.length === 0 && digestOf(step) === digest,
    'a key names its content',
    () => `${name} is not the name of ${text}`,
  );
  spec.seal(name, step);
}

export function keyAnswered(spec: CounterSpec, name: string, { status, value = '' }: Answered): void {
  if (status === 520) return;
  const verdict = keyDecided(spec, useOf(name));
  if (verdict === null) return;
  const isTaken = status === 200 || status === 409;
  if (!isTaken || verdict.type !== 'answered') {
    demand(
      !isTaken || verdict.type === 'superseded',
      'a key is answered as a state says',
      () => verdict.type,
    );
    return;
  }
  const { type, total } = verdict.answer;
  demand(
    (total ?? 0n) === amountOf(value) && (type === 'counted') === (status === 200),
    'a key gets its first answer',
    () => `that is ${type} at ${total}`,
  );
}

/** Null if the highest chosen state is forgotten. */
export function keyDecided({ chosen }: CounterSpec, use: KeyUse): KeyVerdict | null {
  const state = chosen?.state ?? null;
  if (state === null) return null;
  const verdict = verdictOn(state.steps?.keys ?? NO_KEYS, use);
  demand(verdict !== null, 'a chosen state includes it', () => `nothing is chosen for the key ${use.id}`);
  return verdict;
}
