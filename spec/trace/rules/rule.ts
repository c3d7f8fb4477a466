import type { CounterEvent, NodeEvent } from '../../../src/service/trace/events.ts';
import type { CounterLine } from '../line.ts';
import type { ClusterSpec, NodeSpec } from '../nodes.ts';
import type { CounterSpec, Replica } from '../state.ts';

/** One rule of the protocol, restated by hand from spec/tla. It throws if a guard does not hold, and otherwise updates the state. */
export type Rule<E extends CounterEvent['event']> = (
  spec: CounterSpec,
  replica: Replica,
  line: Extract<CounterLine, { readonly event: E }>,
) => void;

export type Rules<E extends CounterEvent['event']> = { readonly [K in E]: Rule<K> };

/** The same for events about a whole node. */
export type NodeRules<E extends NodeEvent['event']> = {
  readonly [K in E]: (
    cluster: ClusterSpec,
    node: NodeSpec,
    line: Extract<NodeEvent, { readonly event: K }>,
  ) => void;
};
