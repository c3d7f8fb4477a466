/** Compares what each kind declares with what its `apply` does. scripts.slow.test.ts does that for `inScript`. */

import { ok } from 'node:assert/strict';
import test from 'ava';
import * as fc from 'fast-check';
import { isSupported } from '../../src/counter/net-effect.ts';
import {
  type AnyOperation,
  applyEntryOperation,
  applyOperation,
  boundsIn,
  type EntryOperation,
  entryKindOf,
  isWriteOperation,
  kindOf,
  type Operation,
  rightFor,
} from '../../src/counter/operation.ts';
import { hasTimes, isSameValue, NOTHING, type Value } from '../../src/counter/value.ts';
import { content, entryOperations, key, operations } from '../consensus/codec/arbitraries.ts';

const NOW = 10_000;
const values = fc.constantFrom<Value>(NOTHING, { ...NOTHING, total: 3n, exists: true });

function checkCommon(operation: AnyOperation, hasChanged: boolean): void {
  ok(isWriteOperation(operation) || !hasChanged, 'isWrite');
  ok(rightFor(operation) !== 'read' || !isWriteOperation(operation), 'right');
  ok(boundsIn(operation) === ('limits' in operation ? operation : null), 'bounds');
}

for (const [type, generator] of Object.entries<fc.Arbitrary<Operation>>(operations)) {
  test(`${type} does what its kind declares`, async (t) => {
    const property = fc.property(values, generator, (before, operation) => {
      const [kind, result] = [kindOf(operation), applyOperation(before, operation, NOW)];
      checkCommon(operation, !isSameValue(before, result.value));
      ok(kind.setsExpiry(operation) || !hasTimes(result.value), 'setsExpiry');
      ok(!kind.freesSpace || result.type !== 'counted' || !result.value.exists, 'freesSpace');
    });
    await t.notThrowsAsync(fc.assert(property));
  });
}

for (const [type, generator] of Object.entries<fc.Arbitrary<EntryOperation>>(entryOperations)) {
  test(`${type} does what its kind declares, and scripts reject it`, async (t) => {
    const entries = fc.record({ key, content: fc.option(content, { freq: 2 }) });
    const property = fc.property(values, generator, entries, (before, operation, entry) => {
      const input = { ...entry, now: NOW, keyTime: NOW, tag: 1 };
      const { result, write } = applyEntryOperation(before, operation, input);
      checkCommon(operation, write !== undefined || !isSameValue(before, result.value));
      const createsEntry = entry.content === null && write !== undefined;
      ok(entryKindOf(operation)?.mayCreateEntry || !createsEntry, 'mayCreateEntry');
      ok(!isSupported(operation), 'scripts');
    });
    await t.notThrowsAsync(fc.assert(property, { numRuns: 50 }));
  });
}
