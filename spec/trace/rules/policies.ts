/**
 * Rules of docs/internals/protocol.md, "Assignments" and "Closed periods". The checker computes states with the nodes' own state
 * machine, so these rules say independently what one batch may do.
 */
import { isDeepStrictEqual } from 'node:util';
import { longestPeriodOf } from '../../../src/counter/limits/calendar.ts';
import type { Meter } from '../../../src/counter/limits/meters.ts';
import type { AnyOperation } from '../../../src/counter/operation.ts';
import { type Command, type CounterState, lastAppliedBatch } from '../../../src/counter/register/state.ts';
import { MAX_CLOSED_PERIODS } from '../../../src/limits.ts';
import { demand } from '../violation.ts';

/** `after` is `before` with `command` applied at the proposer's time `now`. */
export function checkTransition(
  before: CounterState,
  command: Command,
  after: CounterState,
  now: number,
): void {
  if (after === before) return;
  const operations = command.type === 'ops' ? [...command.operations, ...command.keyed] : [];
  if (command.type === 'ops') {
    const hasHistory = before.meters.some(({ history }) => history !== undefined);
    const { assumed = before.assignment, assumesHistory = hasHistory } = command;
    const isStale = assumed !== before.assignment || assumesHistory !== hasHistory;
    const isSkipped = lastAppliedBatch(after, command.origin)?.isSkipped === true;
    demand(
      isSkipped === isStale &&
        (!isSkipped || isDeepStrictEqual({ ...after, batches: before.batches }, before)),
      'exactly the batches that assumed another assignment are skipped',
      () => `it assumed "${command.assumed}", and the counter has "${before.assignment}"`,
    );
    if (isSkipped) return;
  }
  demand(
    after.assignment === before.assignment ||
      operations.some((one) => 'assignment' in one && one.assignment === after.assignment) ||
      operations.some(({ type }) => type === 'restore'),
    'only an assignment or an import changes the plan',
    () => `"${before.assignment}" became "${after.assignment}"`,
  );
  if (after.meters.length < MAX_CLOSED_PERIODS && !operations.some(replacesHistory))
    for (const meter of before.meters) checkPeriod(meter, after, operations, now);
}

function replacesHistory(operation: AnyOperation): boolean {
  if (operation.type === 'if-unchanged') return operation.writes.some(replacesHistory);
  return operation.type === 'delete' || operation.type === 'restore';
}

function checkPeriod(
  period: Meter,
  after: CounterState,
  operations: readonly AnyOperation[],
  now: number,
): void {
  const { id, from, ends, used, tag, history } = period;
  if (history === undefined || typeof id !== 'string') return;
  if (now >= ends + history.periods * longestPeriodOf(id)) return;
  const kept = after.meters.filter(
    (one) => one.history && one.id === id && one.from === from && one.ends === ends,
  );
  const describe = () => `${id} until ${ends} had ${used}`;
  demand(kept.length > 0, 'a period keeps its start and end until it is dropped', describe);
  if (history.status === 'open' && now < ends) return;
  const mayGrow = tag !== 0 && operations.some(({ type }) => type === 'commit-hold');
  demand(
    kept.some((one) => one.history?.status !== 'open' && (mayGrow ? one.used >= used : one.used === used)),
    'only the commit of one of its holds changes a closed period',
    describe,
  );
}
