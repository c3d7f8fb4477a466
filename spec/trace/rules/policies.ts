/**
 * Rules of docs/internals/state-machine.md, "Assignments", "Closed periods" and "Accounts". The checker computes states with the nodes' own state
 * machine, so these rules say independently what one batch may do.
 */
import { isDeepStrictEqual } from 'node:util';
import { MAX_CLOSED_PERIODS } from '../../../src/base/limits.ts';
import { creditsLeft } from '../../../src/counter/accounts/credits.ts';
import { longestPeriodOf } from '../../../src/counter/limits/calendar.ts';
import type { Meter } from '../../../src/counter/limits/meters.ts';
import { isGap } from '../../../src/counter/limits/retention.ts';
import type { AnyOperation } from '../../../src/counter/operation.ts';
import { unsealed } from '../../../src/counter/state/sealed.ts';
import { type Command, type CounterState, lastAppliedBatch } from '../../../src/counter/state/state.ts';
import { demand } from '../violation.ts';

/** `after` is `before` with `command` applied at the proposer's time `now`. `mayWait` is set if it may have lacked the history entry. */
export function checkTransition(
  stored: CounterState,
  command: Command,
  next: CounterState,
  now: number,
  mayWait = false,
): void {
  if (next === stored) return;
  const [before, after] = [unsealed(stored), unsealed(next)];
  const operations = command.type === 'ops' ? [...command.operations, ...command.keyed] : [];
  if (command.type === 'ops') {
    const hasHistory =
      before.account !== undefined || before.meters.some(({ history }) => history !== undefined);
    const {
      assumed = before.assignment,
      assumesHistory = hasHistory,
      valid: [since, until] = [0, Infinity],
    } = command;
    const isStale = assumed !== before.assignment || assumesHistory !== hasHistory || until <= now;
    // The plan of the next period applies once a period has ended, which a clock that is behind doesn't show.
    const ends = before.meters.map((one) => one.ends);
    const mayBeEarly = now < since;
    const mustSkip = isStale || (mayBeEarly && ends.every((end) => end < since));
    const maySkip =
      mustSkip ||
      mayWait ||
      mayBeEarly ||
      ends.some((end) => until <= end) ||
      command.operations.some((one) => one.author);
    const isSkipped = lastAppliedBatch(after, command.origin)?.isSkipped === true;
    demand(
      isSkipped ? maySkip && isDeepStrictEqual({ ...after, batches: before.batches }, before) : !mustSkip,
      'exactly the batches that assumed another assignment or time are skipped',
      () =>
        `it assumed "${command.assumed}" from ${since} to ${until}, and the counter has "${before.assignment}" at ${now}`,
    );
    if (isSkipped) return;
  }
  demand(
    after.assignment === before.assignment ||
      operations.some((one) => 'assignment' in one && one.assignment === after.assignment) ||
      operations.some(({ type }) => type === 'restore' || type === 'erase'),
    'only an assignment, an erase or an import changes the plan',
    () => `"${before.assignment}" became "${after.assignment}"`,
  );
  if (operations.some(({ type }) => type === 'restore' || type === 'merge' || type === 'erase')) return;
  const [had, has] = [creditsLeft(before.account, 0), creditsLeft(after.account, 0)];
  demand(
    has <= had || operations.some((one) => one.type === 'grant' || refunds(one)),
    'only a grant or a refund adds credits',
    () => `${had} became ${has}`,
  );
  const mayLoseTotals = after.meters.length >= MAX_CLOSED_PERIODS || operations.some(deletes);
  for (const meter of before.meters)
    if (meter.ledger?.lines.length || !(mayLoseTotals || isGap(meter)))
      checkPeriod(meter, after, operations, now);
}

function refunds(operation: AnyOperation): boolean {
  if (operation.type === 'if-unchanged') return operation.writes.some(refunds);
  // A commit may be that of a negative hold, whatever its own amount is.
  return operation.type === 'commit-hold' || (operation.type === 'add' && operation.amount < 0n);
}

function deletes(operation: AnyOperation): boolean {
  return operation.type === 'if-unchanged' ? operation.writes.some(deletes) : operation.type === 'delete';
}

function checkPeriod(
  period: Meter,
  after: CounterState,
  operations: readonly AnyOperation[],
  now: number,
): void {
  const { id, from, ends, used, tag, history, ledger } = period;
  if (history === undefined || typeof id !== 'string') return;
  if (now >= ends + history.periods * longestPeriodOf(id)) return;
  const moves = operations.flatMap((one) => (one.type === 'assign' && one.moves) || []);
  const isMoved = (one: Meter) =>
    history.status === 'open' &&
    now < Math.min(ends, one.ends) &&
    moves.some((move) => move.after.calendar === one.id);
  const kept = after.meters.filter(
    (one) => one.history && one.from === from && ((one.id === id && one.ends === ends) || isMoved(one)),
  );
  const describe = () => `${id} until ${ends} had ${used}`;
  demand(kept.length > 0, 'a period keeps its start and end until it is dropped', describe);
  if (history.status === 'open' && now < ends) return;
  const mayGrow = tag !== 0 && operations.some(({ type }) => type === 'commit-hold');
  const isSame = (one: Meter) =>
    one.used === used && (!ledger || isDeepStrictEqual(one.ledger?.lines, ledger.lines));
  demand(
    kept.some((one) => one.history?.status !== 'open' && (mayGrow ? one.used >= used : isSame(one))),
    'only the commit of one of its holds changes a closed period',
    describe,
  );
}
