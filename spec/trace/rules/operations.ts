/** Batches of steps: the answer to each step of a batch follows from the state before it. */

import { applyAll, applyOperation, createsNothing, isReadOnly } from '../../../src/counter/operation.ts';
import { type BatchNumber, compareNumbers, valueIn } from '../../../src/counter/state.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import { amountOf, isKey, numberOf, stepsOf, useOf } from '../names.ts';
import { demand } from '../refusal.ts';
import { BATCHES, type CounterSpec, type OperationSeal } from '../state.ts';
import { keyAnswered, keyDecided, keySealed } from './keys.ts';
import type { Rules } from './rule.ts';

export const operationRules: Rules<
  | 'operations sealed'
  | 'operations submitted'
  | 'operations applied'
  | 'operations answered'
  | 'operation read'
> = {
  'operations sealed'(spec, site, line) {
    if (isKey(line.batch)) {
      keySealed(spec, line.batch, line.steps);
      return;
    }
    const number = numberOf(line.batch);
    const known = site.operationSeals.find((one) => compareNumbers(one.number, number) === 0);
    demand(
      known === undefined || known.text === line.steps,
      'a batch number is never used for other content',
      () => `${line.batch} was sealed with ${known?.text}`,
    );
    if (known !== undefined) return;
    const last = site.operationSeals.at(-1);
    demand(
      number.incarnation === line.incarnation &&
        (last === undefined || compareNumbers(number, last.number) > 0),
      'batch numbers grow',
      () => `${line.batch} is not after the last`,
    );
    site.operationSeals.push({ number, text: line.steps, steps: stepsOf(line.steps), answered: new Set() });
    if (site.operationSeals.length > BATCHES) site.operationSeals.shift();
  },

  'operations submitted'(spec, _site, line) {
    if (isKey(line.batch)) spec.sealed(line.batch);
    else operationsSealed(spec, line.origin, numberOf(line.batch));
  },

  'operations applied'(spec, _site, line) {
    if (isKey(line.batch)) keyDecided(spec, useOf(line.batch));
    else isTaken(spec, line.to, numberOf(line.batch));
  },

  'operation read'(_spec, { lastRead }, line) {
    const [step] = stepsOf(line.step);
    demand(
      lastRead !== null && step !== undefined,
      'an unwritten step follows a read',
      () => 'there was none',
    );
    demand(
      isReadOnly(step) || (lastRead.isMissing && createsNothing(step, line.at)),
      'an unwritten step changes nothing',
      () => `${line.step} can`,
    );
    if (lastRead.state === null) return;
    const result = applyOperation(valueIn(lastRead.state), step, line.at);
    demand(
      result.value.total === amountOf(line.value) && (result.type === 'counted') === (line.status === 200),
      'the answer follows from the state that was read',
      () => `that is ${result.type} at ${result.value.total}`,
    );
  },

  'operations answered'(spec, site, line) {
    if (line.batch === null) {
      demand(line.status === 503, 'what is answered is in a batch', () => `${line.status} names none`);
      return;
    }
    if (isKey(line.batch)) {
      keyAnswered(spec, line.batch, line);
      return;
    }
    const number = numberOf(line.batch);
    const seal = operationsSealed(spec, site.node, number);
    const place = line.place ?? -1;
    if (seal !== null) {
      const isNew = seal.steps[place] !== undefined && !seal.answered.has(place);
      demand(isNew, 'each step is answered once', () => `${line.batch} has no step ${place} to answer`);
      seal.answered.add(place);
    }
    if (line.status === 520) return;
    const counted = isTaken(spec, site.node, number);
    if (seal === null || counted === null) return;
    const result = applyAll(counted.before, seal.steps, counted.time).results[place];
    demand(
      result?.value.total === amountOf(line.value ?? '') &&
        (result.type === 'counted') === (line.status === 200),
      'the answer follows from the state before the batch',
      () => `that is ${result?.type} at ${result?.value.total}`,
    );
    demand(
      (line.slot ?? 0) >= counted.slot,
      'the slot is that of a state which counts it',
      () => `${counted.slot} is the first`,
    );
  },
};

/** Null: it may have been sealed, long ago. */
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
    'a batch is as its origin sealed it',
    () => `${origin} has sealed no steps ${number.incarnation}.${number.sequence}`,
  );
  return seal ?? null;
}

/** Null: it was forgotten. */
function isTaken(spec: CounterSpec, origin: NodeId, number: BatchNumber) {
  const counted = spec.operationsApplied(origin, number);
  demand(
    counted !== 'never',
    'a chosen state includes it',
    () => `no chosen state includes the steps ${number.incarnation}.${number.sequence} of ${origin}`,
  );
  return counted;
}
