/** Rules of docs/internals/state-machine.md, "The history entry". Like those in policies.ts, they say what one batch may do. */
import { isDeepStrictEqual } from 'node:util';
import type { ApplyContext } from '../../../src/consensus/register/machine.ts';
import { type Entry, recentEntry } from '../../../src/consensus/register/recent-entries.ts';
import { NO_EXPIRY } from '../../../src/counter/accounts/credits.ts';
import { droppedAt } from '../../../src/counter/limits/meters.ts';
import { decodeHistory, HISTORY_ID } from '../../../src/counter/state/history-entry.ts';
import { isReference, unsealed, withoutSealedPeriods } from '../../../src/counter/state/sealed.ts';
import { type CounterState, deadAt } from '../../../src/counter/state/state.ts';
import { demand } from '../violation.ts';

const versionOf = ({ content }: Entry) => decodeHistory(content).version;

/**
 * Checks how a batch has changed the history entry, and returns both states with their periods inline, for `checkTransition`.
 *
 * @param chosen The entries of all chosen votes. The periods come from there, and not from the row that the proposer found.
 */
export function checkHistoryEntry(
  before: CounterState,
  after: CounterState,
  chosen: readonly Entry[],
  { stored }: Pick<ApplyContext, 'stored'>,
): readonly [before: CounterState, after: CounterState] {
  const [earlier, written] = [before, after].map(({ entries }) => recentEntry(entries, HISTORY_ID));
  const entryOf = ({ sealed, entries }: CounterState) =>
    isReference(sealed)
      ? (recentEntry(entries, HISTORY_ID) ??
        chosen.findLast((one) => one.id === HISTORY_ID && versionOf(one) === sealed.version))
      : undefined;
  const [had, has] = [entryOf(before), entryOf(after)];
  if (written && !isDeepStrictEqual(written, earlier)) {
    const previous = earlier ?? had;
    // A sweep can lower the expiry of an empty entry.
    const mayBeSwept = decodeHistory(written.content).encoded === '' && written.content === previous?.content;
    // A row that has expired may have been purged, so the proposer can't always follow it.
    if (previous && previous.expiresAt > stored.horizon && !mayBeSwept)
      demand(
        versionOf(written) > versionOf(previous) && written.expiresAt >= previous.expiresAt,
        'the version of a history entry rises, and its expiry never decreases',
        () => `version ${versionOf(written)} follows ${versionOf(previous)}`,
      );
  }
  const { sealed } = after;
  if (isReference(sealed) && has !== undefined)
    demand(
      sealed.version === versionOf(has) &&
        sealed.expiresAt === has.expiresAt &&
        unsealed(loaded({ ...after, meters: [] }, has)).meters.every(
          (one) => droppedAt(one) <= has.expiresAt,
        ),
      'a state names the version of its history entry, which outlasts its periods',
      () =>
        `it names ${sealed.version} until ${sealed.expiresAt}, and the entry is ${versionOf(has)} until ${has.expiresAt}`,
    );
  if (isReference(sealed))
    demand(
      sealed.expiresAt === NO_EXPIRY || sealed.expiresAt >= (deadAt(after) ?? Infinity),
      'a history entry lasts as long as its counter can',
      () => `it expires at ${sealed.expiresAt}, and the counter at ${deadAt(after) ?? 'no time'}`,
    );
  // The checker doesn't know the entries of votes from before its traces began.
  const isKnown = (state: CounterState, entry: Entry | undefined) =>
    entry !== undefined && isReference(state.sealed) && entry.expiresAt > stored.horizon;
  return [
    loaded(before, isKnown(before, had) ? had : undefined),
    loaded(after, isKnown(after, has) ? has : undefined),
  ];
}

function loaded(state: CounterState, entry: Entry | undefined): CounterState {
  if (!isReference(state.sealed)) return state;
  if (entry === undefined) return withoutSealedPeriods(state);
  return { ...state, sealed: { dueAt: state.sealed.dueAt, encoded: decodeHistory(entry.content).encoded } };
}
