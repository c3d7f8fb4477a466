import type { CounterEvent } from '../../../src/trace/events.ts';
import type { CounterLine } from '../line.ts';
import type { CounterSpec, Site } from '../state.ts';

/** One action of the specification. It throws if a guard does not hold, and otherwise updates the state. */
export type Rule<E extends CounterEvent['event']> = (
  spec: CounterSpec,
  site: Site,
  line: Extract<CounterLine, { readonly event: E }>,
) => void;

export type Rules<E extends CounterEvent['event']> = { readonly [K in E]: Rule<K> };
