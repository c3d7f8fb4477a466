/** The pages in which nodes tell each other their votes, to carry all counters over (sweep.ts). */
import type { TransferredCounter } from '../cluster/messages.ts';
import { compareNames } from '../counter/name-order.ts';
import type { CounterState } from '../counter/state.ts';
import { BYTES_PER_PAGE } from '../limits.ts';
import { compareVotes, epochOf } from '../paxos/ballot.ts';
import type { NamedRegister, NamedVote } from '../store/store.ts';

const SMALL_TOTAL = 2n ** 64n;
/** Of all windows that a value can have. */
const WINDOWS_BYTES = 160;

/** The votes in `found`, up to the name `until`. That is null if no counter follows. */
export function pageOfVotes(found: readonly NamedVote[], pageSize: number) {
  const counters: TransferredCounter[] = [];
  for (const { counter, vote } of found)
    if (vote !== null) counters.push({ counter, vote, state: null, isChosen: false });
  return { counters, until: endOf(found, pageSize) };
}

/** The same with states. The page ends earlier if they are large. */
export function pageOfStates(found: readonly NamedRegister[], pageSize: number, epoch: number) {
  const counters: TransferredCounter[] = [];
  let bytesLeft = BYTES_PER_PAGE;
  for (const { counter, register } of found) {
    const { chosen } = register;
    // A node that was not asked to vote has the latest state only as a chosen vote. The receiver needs that state.
    const isLearned =
      chosen !== null && epochOf(chosen.ballot) < epoch && compareVotes(chosen, register.vote) > 0;
    const vote = isLearned ? chosen : register.vote;
    if (vote === null) continue;
    const { state } = vote;
    counters.push({ counter, vote, state, isChosen: compareVotes(vote, chosen) === 0 });
    bytesLeft -= weightOf(state);
    if (bytesLeft <= 0) return { counters, until: counter };
  }
  return { counters, until: endOf(found, pageSize) };
}

function endOf(found: readonly { readonly counter: string }[], pageSize: number): string | null {
  return found.length < pageSize ? null : (found.at(-1)?.counter ?? null);
}

/** Merges two pages in the order of names. */
export function merged(
  some: readonly TransferredCounter[],
  others: readonly TransferredCounter[],
): TransferredCounter[] {
  const all: TransferredCounter[] = [];
  let at = 0;
  for (const one of some) {
    let other = others[at];
    while (
      other !== undefined &&
      other.counter !== one.counter &&
      compareNames(other.counter, one.counter) < 0
    ) {
      all.push(other);
      other = others[++at];
    }
    if (other?.counter === one.counter) {
      all.push(higher(one, other));
      at += 1;
    } else all.push(one);
  }
  return all.concat(others.slice(at));
}

/** The higher vote, with all that either page tells of it. */
function higher(a: TransferredCounter, b: TransferredCounter): TransferredCounter {
  const order = compareVotes(a.vote, b.vote);
  if (order !== 0) return order > 0 ? a : b;
  return { counter: a.counter, vote: a.vote, state: a.state ?? b.state, isChosen: a.isChosen || b.isChosen };
}

/** About the bytes of an encoded state. Most totals take a few, but one may have thousands of digits. */
function weightOf({ total, origins, steps }: CounterState): number {
  const digits = total < SMALL_TOTAL && total > -SMALL_TOTAL ? 8 : total.toString(16).length / 2;
  const ofSteps =
    steps === undefined ? 0 : steps.keys.packed.length + steps.batches.length * (digits + WINDOWS_BYTES);
  return (origins.size + 1) * (digits + 8) + ofSteps;
}
