/** Rules for batches of operations: each result must follow from the state before the batch. */

import { NO_KEYS } from '../../../src/counter/keys.ts';
import { applyOperation, createsNothing, isReadOnly } from '../../../src/counter/operation.ts';
import { type BatchNumber, compareNumbers, valueIn, zero } from '../../../src/counter/state.ts';
import { NOTHING } from '../../../src/counter/value.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import { resultsIn } from '../../counter/batches.ts';
import { amountOf, numberOf, operationsOf } from '../names.ts';
import { BATCHES, type CounterSpec, type OperationSeal } from '../state.ts';
import { demand } from '../violation.ts';
import { areAllKeyed, chosenVerdict, keyAnswered } from './keys.ts';
import type { Rules } from './rule.ts';

export const operationRules: Rules<
  | 'operations sealed'
  | 'operations submitted'
  | 'operations applied'
  | 'operations answered'
  | 'operation read'
> = {
  'operations sealed'(_spec, site, line) {
    const number = numberOf(line.batch);
    const known = site.operationSeals.find((one) => compareNumbers(one.number, number) === 0);
    demand(
      known === undefined || known.text === line.operations,
      'a batch number is never reused',
      () => `${line.batch} was sealed with ${known?.text}`,
    );
    if (known !== undefined) return;
    const last = site.operationSeals.at(-1);
    demand(
      number.incarnation === line.incarnation &&
        (last === undefined || compareNumbers(number, last.number) > 0),
      'batch numbers increase',
      () => `${line.batch} is not after the last`,
    );
    site.operationSeals.push({
      number,
      text: line.operations,
      operations: operationsOf(line.operations),
      answered: new Set(),
    });
    if (site.operationSeals.length > BATCHES) site.operationSeals.shift();
  },

  'operations submitted'(spec, _site, line) {
    operationsSealed(spec, line.origin, numberOf(line.batch));
  },

  'operations applied'(spec, _site, line) {
    const number = numberOf(line.batch);
    const seal = spec.site(line.to).operationSeals.find((one) => compareNumbers(one.number, number) === 0);
    recordOf(spec, line.to, number, seal ?? null);
  },

  'operation read'(_spec, { lastRead }, line) {
    const [step] = operationsOf(line.operation);
    demand(
      lastRead !== null && step !== undefined,
      'an operation answered without a write follows a read',
      () => 'there was none',
    );
    demand(
      isReadOnly(step) || (lastRead.isMissing && createsNothing(step, line.at)),
      'an operation answered without a write changes nothing',
      () => `${line.operation} could change the counter`,
    );
    if (lastRead.state === null) return;
    const result = applyOperation(valueIn(lastRead.state), step, line.at);
    demand(
      result.value.total === amountOf(line.value) && (result.type === 'counted') === (line.status === 200),
      'the result follows from the state that was read',
      () => `expected ${result.type} at ${result.value.total}`,
    );
  },

  'operations answered'(spec, site, line) {
    if (line.batch === null) {
      demand(line.status === 503, 'a response belongs to a batch', () => `${line.status} has no batch`);
      return;
    }
    const number = numberOf(line.batch);
    const seal = operationsSealed(spec, site.node, number);
    const position = line.position ?? -1;
    if (seal !== null) {
      const isNew = seal.operations[position] !== undefined && !seal.answered.has(position);
      demand(
        isNew,
        'each operation is answered once',
        () => `${line.batch} has no unanswered operation ${position}`,
      );
      seal.answered.add(position);
    }
    const operation = seal?.operations[position];
    if (line.status === 520 || seal === null || operation === undefined) return;
    if (line.status === 422) {
      demand(operation.key !== undefined, 'only a key causes a key error', () => 'the operation has none');
      return;
    }
    keyAnswered(spec, operation, line.status, line.value ?? '');
    const counted = recordOf(spec, site.node, number, seal);
    if (counted === null) return;
    const state = { ...zero, ops: { ...NOTHING, keys: NO_KEYS, batches: [counted] } };
    const result = resultsIn(state, {
      type: 'ops',
      origin: site.node,
      number,
      operations: seal.operations,
    })?.[position];
    // The batch skipped this retry, and its stored result was checked above.
    if (result === undefined || !('value' in result)) return;
    demand(
      result.value.total === amountOf(line.value ?? '') &&
        (result.type === 'counted') === (line.status === 200),
      'the result follows from the state before the batch',
      () => `expected ${result.type} at ${result.value.total}`,
    );
    demand(
      (line.slot ?? 0) >= counted.slot,
      'the reported slot includes the batch',
      () => `${counted.slot} is the first`,
    );
  },
};

/** Null if the batch is too old to check. */
export function operationsSealed(
  spec: CounterSpec,
  origin: NodeId,
  number: BatchNumber,
): OperationSeal | null {
  const { operationSeals } = spec.site(origin);
  const seal = operationSeals.find((one) => compareNumbers(one.number, number) === 0);
  const [first] = operationSeals;
  const isForgotten =
    operationSeals.length === BATCHES && first !== undefined && compareNumbers(number, first.number) < 0;
  demand(
    seal !== undefined || isForgotten,
    'a batch matches what its origin sealed',
    () => `${origin} never sealed batch ${number.incarnation}.${number.sequence}`,
  );
  return seal ?? null;
}

/** The batch's record in a chosen state. Null if the checker has evicted it, or the batch contained only retries. */
function recordOf(spec: CounterSpec, origin: NodeId, number: BatchNumber, seal: OperationSeal | null) {
  const counted = spec.operationsApplied(origin, number);
  if (counted === 'never' && seal !== null && areAllKeyed(seal.operations)) {
    for (const operation of seal.operations) chosenVerdict(spec, operation);
    return null;
  }
  demand(
    counted !== 'never',
    'a chosen state includes it',
    () => `no chosen state includes batch ${number.incarnation}.${number.sequence} from ${origin}`,
  );
  return counted;
}
