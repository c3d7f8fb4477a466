import test from 'ava';
import { begin, type Operation } from '../history/operation.ts';
import { availability } from './measures.ts';

const phase = { name: 'cut', start: 100, end: 200, sides: [{ name: 'minority', nodes: ['1.1.1.1'] }] };

function counted(start: number, end: number, node = '1.1.1.1'): Operation {
  const operation = begin({ kind: 'increment', node, counter: 'c', amount: 1n, start });
  return Object.assign(operation, { end, outcome: 'counted' as const });
}

function outcomesOf(...operations: Operation[]): Readonly<Record<string, number>> | undefined {
  return availability(operations, phase)[0]?.outcomes;
}

test('an operation that started before a phase does not count toward its outcomes', (t) => {
  t.deepEqual(outcomesOf(counted(99, 101)), {});
  t.deepEqual(outcomesOf(counted(101, 102)), { counted: 1 });
});

test('operations that finish after a phase, or on another side, do not count toward its outcomes', (t) => {
  t.deepEqual(outcomesOf(counted(199, 200), counted(101, 102, '2.2.2.2')), {});
});

test('gaps run from the start of a phase through each success to its end, regardless of when operations started', (t) => {
  t.is(availability([counted(90, 130), counted(131, 140)], phase)[0]?.gap.counted, 60);
});
