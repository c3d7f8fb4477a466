import test, { type ExecutionContext } from 'ava';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import { run } from './counter/run.ts';
import type { Plan } from './plan.ts';
import type { Step } from './steps.ts';
import { named } from './swarm.ts';
import { bridge, ring } from './term-profiles.ts';

const SEEDS = 8;
const FAULT_AT_MS = 1_500;

/** Round-robin increments at all nodes, on links that are reliable and ordered, like TCP, except for `fault`. */
function planOf(seed: number, nodes: readonly NodeId[], fault: Step): Plan {
  const counters = named(4, 'counter');
  const steps = [fault];
  for (let at = 500, i = seed; at < 5_000; at += 30, i += 1) {
    const [node = '', counter = ''] = [nodes[i % nodes.length], counters[i % counters.length]];
    steps.push({ kind: 'increment', at, node, counter, again: null });
  }
  const faultRates = { loss: 0, duplication: 0, delay: 2, flush: 2, isOrdered: true };
  return { seed, nodes, counters, faultRates, steps, minority: 'accept' };
}

/** No increment may fall back to a 202, or take `within` virtual milliseconds. */
function commits(
  t: ExecutionContext,
  size: number,
  faultOf: (nodes: readonly NodeId[]) => Step,
  within: number,
) {
  const nodes = named(size, 'node');
  const fault = faultOf(nodes);
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const { counts, slowestIncrement } = run(planOf(seed, nodes, fault));
    t.is(counts['increment recorded'], undefined, `seed ${seed}`);
    t.true(slowestIncrement < within, `seed ${seed}: an increment took ${slowestIncrement} ms`);
  }
}

const lasting = { at: FAULT_AT_MS, for: 4_000 };
const crash = (): Step => ({ ...lasting, kind: 'leader fails', with: 'crash' });
const cut =
  (ways: typeof ring) =>
  (nodes: readonly NodeId[]): Step => ({ ...lasting, kind: 'cut', ways: ways(nodes) });

test('increments commit within 50 ms while the leader of 3 nodes crashes', commits, 3, crash, 50);
test('increments commit within 50 ms while the leader of 5 nodes crashes', commits, 5, crash, 50);
// The simulated network takes up to 600 ms to detect a silent link.
test('increments commit on every node while a bridge partition forms', commits, 5, cut(bridge), 1_000);
test('increments commit on every node while a ring partition forms', commits, 5, cut(ring), 1_000);
