/** Generators for all values of the protocol's types, and some beyond. */

import fc from 'fast-check';
import type { KeptAnswer, KeyedOperation, Keys, KeyVerdict } from '../../src/counter/keys.ts';
import type { KeyOutcome } from '../../src/counter/machine.ts';
import {
  CONDITIONS,
  HIGHEST,
  LOWEST,
  type Operation,
  type Period,
  type Spent,
  type Value,
} from '../../src/counter/operation.ts';
import type {
  AppliedBatch,
  Batch,
  BatchNumber,
  Counted,
  CounterState,
  OperationBatch,
  OperationRecords,
} from '../../src/counter/state.ts';
import type { Ballot, Vote, VoteId } from '../../src/paxos/ballot.ts';
import { keysOf } from '../counter/kept.ts';
import { originsOf } from '../counter/origins.ts';

export const natural = fc.oneof(fc.nat(), fc.maxSafeNat());

const digits = 10n ** 3_000n;
const edges = [2n ** 52n, 2n ** 53n, 2n ** 56n];

/** Integers around the size at which their encoding changes, and up to thousands of digits. */
export const integer = fc.oneof(
  fc.bigInt({ min: 0n, max: 1_000n }),
  ...edges.map((edge) => fc.bigInt({ min: edge - 3n, max: edge + 3n })),
  fc.bigInt({ min: 0n, max: digits }),
);

/** The same below 0, too. */
export const signed = fc
  .tuple(integer, fc.boolean())
  .map(([size, isNegative]) => (isNegative ? -size : size));

export const node = fc.oneof(fc.ipV4(), fc.string({ unit: 'grapheme' }), fc.constant('__proto__'));

export const ballot: fc.Arbitrary<Ballot> = fc.record({ round: natural, node });
export const voteId: fc.Arbitrary<VoteId> = fc.record({ ballot, slot: natural });
export const batchNumber: fc.Arbitrary<BatchNumber> = fc.record({ incarnation: natural, sequence: natural });
export const counted: fc.Arbitrary<Counted> = fc.record({ number: batchNumber, total: integer });
export const batch: fc.Arbitrary<Batch> = fc.record({ origin: node, number: batchNumber, amount: integer });
const time = fc.nat();
const period: fc.Arbitrary<Period> = fc.record({ from: time, ends: time }).map(({ from, ends }) => ({
  from,
  ends: from + ends,
}));
const spent: fc.Arbitrary<Spent> = fc
  .tuple(period, signed)
  .map(([during, amount]) => ({ ...during, length: during.ends - during.from, amount }));
const windows = {
  exists: fc.boolean(),
  period: fc.option(period, { nil: null }),
  spent: fc.array(spent, { maxLength: 4 }),
};
const value: fc.Arbitrary<Value> = fc.record({ total: signed, ...windows });
export const appliedBatch: fc.Arbitrary<AppliedBatch> = fc.record({
  number: batchNumber,
  before: value,
  time,
});
const use = {
  id: fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => Buffer.from(bytes).toString('latin1')),
  number: natural,
  digest: natural,
};
export const answer: fc.Arbitrary<KeptAnswer> = fc.record({
  ...use,
  age: time,
  type: fc.constantFrom('counted', 'out of bounds', 'not met', 'too many windows', 'too large'),
  before: fc.option(signed, { nil: null }),
  total: fc.option(signed, { nil: null }),
  ends: fc.option(time, { nil: null }),
});
export const keyOutcome: fc.Arbitrary<KeyOutcome> = fc.record({
  ...use,
  verdict: fc.oneof(
    fc.record({ type: fc.constant('answered' as const), answer }),
    fc.constantFrom({ type: 'other content' }, { type: 'superseded' }, { type: 'too old' }, {
      type: 'no room',
    } as const),
  ) as fc.Arbitrary<KeyVerdict>,
});
const keys: fc.Arbitrary<Keys> = fc
  .record({ kept: fc.array(answer, { maxLength: 5 }), horizon: natural })
  .map(({ kept, horizon }) => keysOf(kept, horizon));
const operationRecords: fc.Arbitrary<OperationRecords> = fc.record({
  keys,
  ...windows,
  batches: fc.array(
    fc.tuple(node, appliedBatch).map(([origin, batch]) => ({ origin, ...batch })),
    { maxLength: 5 },
  ),
});
const always = {
  expiry: fc.option(
    fc.oneof(
      fc.constant({ type: 'never' } as const),
      fc.record({ type: fc.constantFrom('in', 'at'), time, keepsFirst: fc.boolean() }),
      fc.record({ type: fc.constant('window' as const), time }),
    ),
    { nil: null },
  ),
  only: fc.array(fc.constantFrom(...CONDITIONS), { maxLength: 4 }),
};
const step: fc.Arbitrary<Operation> = fc.oneof(
  fc.record({ ...always, type: fc.constant('set' as const), total: fc.option(signed, { nil: null }) }),
  fc.record({
    ...always,
    type: fc.constant('set' as const),
    total: signed,
    spent: fc.array(spent, { minLength: 1, maxLength: 4 }),
  }),
  fc.record(
    {
      ...always,
      type: fc.constant('add' as const),
      amount: signed,
      min: fc.oneof(fc.constant(LOWEST), fc.option(signed, { nil: null })),
      max: fc.oneof(fc.constant(HIGHEST), fc.option(signed, { nil: null })),
      saturates: fc.boolean(),
      limits: fc.array(fc.record({ max: integer, window: time }), { maxLength: 4 }),
      times: fc.integer({ min: 2, max: 100_000 }),
    },
    { requiredKeys: ['expiry', 'only', 'type', 'amount', 'min', 'max', 'saturates', 'limits'] },
  ),
);
export const keyedStep: fc.Arbitrary<KeyedOperation> = fc.record({ ...use, origin: node, step });
export const operationBatch: fc.Arbitrary<OperationBatch> = fc.record({
  origin: node,
  number: batchNumber,
  steps: fc.array(step, { maxLength: 5 }),
});
const plainState = { origins: fc.array(fc.tuple(node, counted), { maxLength: 20 }).map(originsOf) };
export const state: fc.Arbitrary<CounterState> = fc.oneof(
  fc.record({ total: integer, ...plainState }),
  fc.record({ total: signed, ...plainState, steps: operationRecords }),
);
export const vote: fc.Arbitrary<Vote<CounterState>> = fc.record({ ballot, slot: natural, state });
