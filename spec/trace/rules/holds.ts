/** Says independently of the nodes' state machine what one batch may do to a hold (docs/internals/state-machine.md, "Holds", rule 7). */

import { isDeepStrictEqual } from 'node:util';
import type { ApplyContext } from '../../../src/consensus/register/machine.ts';
import { recentEntry } from '../../../src/consensus/register/recent-entries.ts';
import { decodeContent, type Hold } from '../../../src/counter/entries/entry.ts';
import type { KeyedOperation } from '../../../src/counter/operation.ts';
import type { Command, CounterState } from '../../../src/counter/state/state.ts';
import { demand } from '../violation.ts';

/** `after` is `before` with `command` applied. */
export function checkHolds(
  before: CounterState,
  command: Command,
  after: CounterState,
  { counter, stored, now }: ApplyContext,
): void {
  if (command.type !== 'ops') return;
  for (const [id, operations] of Map.groupBy(command.keyed, ({ key }) => key.id)) {
    const written = recentEntry(after.entries, id);
    if (written === null || operations.some(({ type }) => type === 'restore-entry')) continue;
    const entry = recentEntry(before.entries, id) ?? stored.get(counter, id);
    if (entry === null || entry.expiresAt <= Math.max(now, stored.horizon)) continue;
    const [old, next] = [decodeContent(entry.content), decodeContent(written.content)];
    if (old.type === 'hold' && next.type === 'hold') checkResize(old, operations, next);
  }
}

export function checkResize(before: Hold, operations: readonly KeyedOperation[], after: Hold): void {
  const [from, to] = [before.resize?.revision ?? 0, after.resize?.revision ?? 0];
  const describe = () => `${before.amount} at revision ${from} became ${after.amount} at revision ${to}`;
  demand(
    to > from || isDeepStrictEqual(before.resize, after.resize),
    'only a higher revision replaces the outcome of a resize',
    describe,
  );
  const earlier = operations.flatMap((one) =>
    one.type === 'resize-hold' && one.revision > from && one.revision < to ? [one.amount] : [],
  );
  const allowed = after.resize?.result === 'counted' ? [after.resize.amount] : [before.amount, ...earlier];
  demand(allowed.includes(after.amount), 'a hold has the amount of its last successful resize', describe);
}
