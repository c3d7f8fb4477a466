/** Rules for batches of operations: each result must follow from the chosen state that the response cites. */

import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import type { BatchNumber } from '../../../src/consensus/register/state.ts';
import { decodeVerdicts } from '../../../src/counter/entries/keys.ts';
import {
  applyOperation,
  createsNothing,
  isPureRejection,
  isReadOnly,
  isResolved,
  mayBeRejected,
} from '../../../src/counter/operation.ts';
import type { OperationResult } from '../../../src/counter/result.ts';
import {
  type AppliedBatch,
  type OperationBatch,
  outcomeOf,
  valueIn,
} from '../../../src/counter/state/state.ts';
import { holdText, numberText } from '../../../src/service/trace/events.ts';
import type { CounterLine } from '../line.ts';
import { amountOf, numberOf, operationsOf } from '../names.ts';
import type { CounterSpec, OperationSeal } from '../state.ts';
import { demand } from '../violation.ts';
import { checkUnacknowledged } from './acks.ts';
import { citedState } from './origin.ts';
import type { Rules } from './rule.ts';

type Answered = CounterLine & { readonly event: 'operations answered' };

export const operationRules: Rules<
  'operations sealed' | 'operations submitted' | 'operations answered' | 'operation read'
> = {
  'operations sealed'(_spec, replica, line) {
    const number = numberOf(line.batch);
    const { operationSeals: seals } = replica;
    const known = seals.find(number);
    demand(
      known === undefined ||
        (known.text === line.operations &&
          known.batch.time === line.at &&
          known.batch.assumed === line.assumed),
      'a batch number is never reused',
      () => `${line.batch} was sealed with ${known?.text}`,
    );
    checkUnacknowledged(replica, number);
    if (known !== undefined) return;
    demand(
      number.incarnation === line.incarnation &&
        (seals.last === null || compareNumbers(number, seals.last) > 0),
      'batch numbers increase',
      () => `${line.batch} is not after the last`,
    );
    if (seals.last?.incarnation === number.incarnation) checkAnswered(seals.find(seals.last));
    const all = operationsOf(line.operations);
    const operations = all.filter((one) => one.key === undefined);
    const keyed = all.filter((one) => one.key !== undefined);
    const { at: time, assumed, assumesHistory, valid } = line;
    demand(
      assumed !== undefined || !all.some(isResolved),
      'a batch with a plan names the assignment that it assumed',
      () => `${line.batch} names none`,
    );
    const batch: OperationBatch = {
      type: 'ops',
      origin: replica.node,
      number,
      operations,
      keyed,
      time,
      ...(assumed !== undefined && { assumed }),
      ...(assumesHistory !== undefined && { assumesHistory }),
      ...(valid !== undefined && { valid }),
    };
    seals.add(number, { text: line.operations, batch, verdicts: '', decided: 0, answered: new Set() });
  },

  'operations submitted'(spec, _site, line) {
    operationsSealed(spec, line.origin, numberOf(line.batch));
  },

  'operation read'(_spec, { lastRead }, line) {
    const [operation] = operationsOf(line.operation);
    demand(
      lastRead !== null && operation !== undefined,
      'an operation answered without a write follows a read',
      () => 'there was none',
    );
    const { state } = lastRead;
    demand(
      operation.key === undefined &&
        (operation.type !== 'assign' || state === null || operation.assignment === state.assignment) &&
        (isReadOnly(operation) ||
          (state?.exists !== true && createsNothing(operation, line.at)) ||
          (state === null ? mayBeRejected(operation) : isPureRejection(state, operation, line.at))),
      'an operation answered without a write changes nothing',
      () => `${line.operation} could change the counter`,
    );
    if (state === null) return;
    const result = applyOperation(valueIn(state), operation, line.at);
    demand(
      result.value.total === amountOf(line.value) && (result.type === 'counted') === (line.status === 200),
      'the result follows from the state that was read',
      () => `expected ${result.type} at ${result.value.total}`,
    );
  },

  'operations answered'(spec, replica, line) {
    if (line.batch === null) return;
    const number = numberOf(line.batch);
    const seal = operationsSealed(spec, replica.node, number);
    if (seal === null) {
      if (line.status !== 520) checkUnacknowledged(replica, number);
      return;
    }
    const { batch, answered } = seal;
    const position = line.position ?? -1;
    const isKeyed = position >= batch.operations.length;
    // An operation with a key outlives its batch while it waits to be submitted again.
    if (!isKeyed || line.status !== 520) checkUnacknowledged(replica, number);
    demand(
      position < batch.operations.length + batch.keyed.length && !answered.has(position),
      'each operation is answered once',
      () => `${line.batch} has no unanswered operation ${position}`,
    );
    answered.add(position);
    if (line.status === 422) checkKeyError(spec, seal, position, line);
    const state = line.vote === undefined ? null : citedState(replica, line.vote);
    if (state === null) return;
    const outcome = outcomeOf(state, batch);
    demand(
      outcome?.isSkipped !== true,
      'a skipped batch has no results',
      () => `${line.vote} skipped ${line.batch}`,
    );
    const result = outcome === null ? undefined : resultAt(batch, outcome, position);
    demand(
      result !== undefined,
      'the cited vote includes the batch',
      () => `${line.vote} has no result for this operation of ${line.batch}`,
    );
    checkResult(result, isKeyed, line);
    checkReplay(outcome as AppliedBatch, position - batch.operations.length, line);
  },
};

/** A 503 names no batch. But an origin has one batch in flight, so it must have answered for that before it seals the next. */
function checkAnswered(seal: OperationSeal | undefined): void {
  if (seal === undefined) return;
  for (let position = 0; position < seal.decided; position += 1)
    demand(
      seal.answered.has(position),
      'an applied operation gets its result or a 520',
      () => `operation ${position} of ${numberText(seal.batch.number)} got a 503, or no response`,
    );
}

/** The origin replays the operations without a key. For the others, the proposer has recorded a verdict. */
function resultAt(
  { operations }: OperationBatch,
  { before, time, verdicts }: AppliedBatch,
  position: number,
): OperationResult | undefined {
  if (position >= operations.length) {
    const verdict = decodeVerdicts(verdicts)[position - operations.length];
    return typeof verdict === 'object' ? verdict.result : undefined;
  }
  let result: OperationResult | undefined;
  for (const operation of operations.slice(0, position + 1))
    result = applyOperation(result?.value ?? before, operation, time);
  return result;
}

function checkResult({ type, value, hold }: OperationResult, isKeyed: boolean, line: Answered): void {
  demand(
    value.total === amountOf(line.value ?? '') && (type === 'counted') === (line.status === 200),
    isKeyed
      ? 'a keyed operation gets its chosen verdict'
      : 'the result follows from the state before the batch',
    () => `expected ${type} at ${value.total}`,
  );
  const expected = hold && holdText(hold);
  demand(
    line.hold === expected,
    'a response reports the chosen status of its hold',
    () => `expected ${expected ?? 'none'}`,
  );
}

/** `at` is the index of the operation's verdict, and negative if it has no key. */
function checkReplay({ verdicts, time }: AppliedBatch, at: number, line: Answered): void {
  const verdict = at < 0 ? undefined : decodeVerdicts(verdicts)[at];
  const isReplay = typeof verdict === 'object' && (verdict.isReplay || verdict.time !== time);
  demand(
    isReplay === (line.replayed === true),
    'exactly the replays are marked',
    () => `its verdict is ${isReplay ? '' : 'not '}a replay`,
  );
}

/** A key error cites no vote, but a chosen one must have recorded it. */
function checkKeyError(
  { entries }: CounterSpec,
  { batch, verdicts }: OperationSeal,
  position: number,
  line: Answered,
): void {
  const at = position - batch.operations.length;
  demand(at >= 0, 'only a key causes a key error', () => 'the operation has none');
  demand(
    !entries.isComplete || decodeVerdicts(verdicts)[at] === line.error,
    'a keyed operation gets its chosen verdict',
    () => `no chosen vote has the verdict "${line.error}"`,
  );
}

/** Null if the batch is too old to check. */
export function operationsSealed(
  spec: CounterSpec,
  origin: NodeId,
  number: BatchNumber,
): OperationSeal | null {
  const { operationSeals } = spec.replica(origin);
  demand(
    operationSeals.has(number),
    'a batch matches what its origin sealed',
    () => `${origin} never sealed batch ${numberText(number)}`,
  );
  return operationSeals.find(number) ?? null;
}
