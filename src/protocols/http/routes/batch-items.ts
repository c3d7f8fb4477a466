/** The counters in the JSON body of `POST /counters`. */

import { MAX_NAME_BYTES } from '../../../base/limits.ts';
import { invalid } from '../errors.ts';
import { digitsOf, objectOf } from '../json.ts';
import { type Arguments, NO_ARGUMENTS, type Parameter } from '../query.ts';

export const ITEM_EXAMPLE = '{"name": "apples", "amount": 5, "max": 100}';
export const BATCH_EXAMPLE = `{"counters": [${ITEM_EXAMPLE}]}`;

interface BatchItem {
  readonly name: string;
  readonly amount: string;
  readonly args: Arguments;
}

/** `parameters` are the fields that it may have besides `name` and `amount`. They are added to those of the batch, `shared`. */
export function batchItemOf(
  json: unknown,
  parameters: readonly Parameter[],
  shared = NO_ARGUMENTS,
): BatchItem {
  const item = objectOf('a counter', json, ITEM_EXAMPLE);
  const args = shared.withFields(item, parameters, ['name', 'amount']);
  const { name, amount } = item;
  if (
    typeof name !== 'string' ||
    name === '' ||
    !name.isWellFormed() ||
    Buffer.byteLength(name) > MAX_NAME_BYTES
  )
    throw invalid(`name must be a string of 1 to ${MAX_NAME_BYTES} bytes of UTF-8`);
  return { name, amount: digitsOf('amount', amount), args };
}

/** The `counters` field of a batch. */
export function countersOf(json: unknown, max: number): readonly unknown[] {
  if (Array.isArray(json) && json.length > 0 && json.length <= max) return json;
  throw invalid(`counters must be a list of 1 to ${max} counters, like ${BATCH_EXAMPLE}`);
}
