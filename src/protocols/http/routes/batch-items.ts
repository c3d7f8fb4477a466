/** The counters in the JSON body of `POST /counters`. */

import { MAX_NAME_BYTES } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { cleaned } from '../../../counter/policy/prefixes.ts';
import type { NodeService } from '../../../service/api/service.ts';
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

/**
 * Rejects a name like `api%3Aacme`, which misses a policy only because of how it was copied, and so would be neither limited nor
 * billed. Any other name may be an end user's text, which must not make a request fail.
 */
export function checkPolicyIsMet(name: string, service: Pick<NodeService, 'policyOf'>): void {
  if (!/^\/|[^\w:/.@-]|\/counter\//.test(name) || service.policyOf(name) !== null) return;
  const meant = cleaned(name);
  const policy = service.policyOf(meant);
  if (policy !== null)
    throw invalid(`the name ${quote(name)} misses the policy ${policy.name}. Did you mean ${quote(meant)}?`);
}

/** The `counters` field of a batch. */
export function countersOf(json: unknown, max: number): readonly unknown[] {
  if (Array.isArray(json) && json.length > 0 && json.length <= max) return json;
  throw invalid(`counters must be a list of 1 to ${max} counters, like ${BATCH_EXAMPLE}`);
}
