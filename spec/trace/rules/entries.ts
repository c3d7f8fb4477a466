/** Rules for entries and their rows (docs/internals/protocol.md, "Entries"). The rule numbers refer to that section. */

import { PURGE_DELAY_MS } from '../../../src/base/limits.ts';
import { compareVotes, higherVote } from '../../../src/consensus/paxos/ballot.ts';
import type { ApplyContext } from '../../../src/consensus/register/machine.ts';
import { evicted, restamped, rowsAbove, stamped } from '../../../src/consensus/register/recent-entries.ts';
import { type CounterState, withEntries } from '../../../src/counter/state/state.ts';
import { rowText } from '../../../src/service/trace/events.ts';
import type { CounterLine } from '../line.ts';
import { entryIdOf, nameOf, type Stamped, stampedOf, votedOf, votedOrNone } from '../names.ts';
import type { RowChanges } from '../nodes.ts';
import type { Replica } from '../state.ts';
import { demand } from '../violation.ts';
import type { Rules } from './rule.ts';

type Accept = CounterLine & { readonly event: 'accept' };

export const rowRules: Rules<'row stored' | 'row purged' | 'writing rows'> = {
  /** Rule 2. */
  'row stored'(spec, replica, line) {
    const row = stampedOf(line.row);
    const { entries } = spec;
    demand(
      spec.proposal(row.stamp)?.isChosen !== false &&
        (entries.find(row.text) !== null || !entries.isComplete),
      'a row is an entry of a chosen vote',
      () => `${row.stamp.name} is not chosen, or has no such entry`,
    );
    const current = replica.rows.byId.get(row.id);
    demand(
      compareVotes(row.stamp, current?.stamp ?? null) > 0,
      'a row is replaced only by one with a higher stamp',
      () => `it has ${current?.text}`,
    );
    const { commitPoint } = replica.host.memory;
    demand(
      compareVotes(row.stamp, commitPoint) > 0,
      'no row is stored at or below the commit point',
      () => `it is ${nameOf(commitPoint)}`,
    );
    change(replica, row.id, row);
  },

  /** Rule 7. */
  'row purged'(_spec, replica, line) {
    const row = replica.rows.byId.get(line.id);
    demand(
      row !== undefined && row.expiresAt + PURGE_DELAY_MS <= line.at,
      'a row is purged a minute after its expiry at the earliest',
      () => `it has ${row?.text ?? 'no such row'}`,
    );
    const { horizon } = replica.host.memory.acks;
    demand(row.expiresAt <= horizon, 'the horizon covers every purged row', () => `it is ${horizon}`);
    change(replica, line.id, undefined);
  },

  'writing rows'(_spec, replica, line) {
    const { host, rows } = replica;
    const changed = [...(host.changedRows.get(replica)?.keys() ?? [])];
    const expected = changed.map((id) => rows.byId.get(id)?.text ?? id).sort();
    demand(
      String(line.rows.toSorted()) === String(expected),
      'a write is a snapshot of memory',
      () => `expected the rows ${expected.join(', ')}`,
    );
    host.dirtyRows.delete(replica);
  },
};

function change(replica: Replica, id: string, row: Stamped | undefined): void {
  const { changedRows, dirtyRows } = replica.host;
  const previous = changedRows.get(replica) ?? new Map<string, Stamped | undefined>();
  if (!previous.has(id)) previous.set(id, replica.rows.byId.get(id));
  changedRows.set(replica, previous);
  dirtyRows.add(replica);
  put(replica, id, row);
}

function put({ rows: { byId } }: Replica, id: string, row: Stamped | undefined): void {
  if (row === undefined) byId.delete(id);
  else byId.set(id, row);
}

/** Reverts the changes that a crash has lost. */
export function undo(changes: RowChanges): void {
  for (const [replica, previous] of changes) for (const [id, row] of previous) put(replica, id, row);
  changes.clear();
}

/** Rule 2. Call it when the chosen vote is written. */
export function checkRowsOfChosen({ spec, host, memory, rows }: Replica): void {
  const { state } = spec.entries.isEmpty ? { state: null } : spec.chosenContent(memory.chosen);
  if (state === null) return;
  const { commitPoint, acks } = host.memory;
  for (const row of rowsAbove(state.entries, spec.name, commitPoint))
    demand(
      rows.covers(row, acks.horizon),
      "a chosen vote's entries are stored in the same write",
      () => `${rowText(row)} is missing`,
    );
}

/** Rules 1 and 3. Returns `base` as the batches are applied to it. `isChosen` says whether the proposer knows it to be. */
export function rebased(
  { spec, host }: Replica,
  base: CounterState,
  isChosen: boolean,
  line: Accept,
): CounterState {
  const { entries } = base;
  const floor = votedOrNone(line.floor ?? null);
  const order = compareVotes(floor, entries.floor);
  demand(order >= 0, "a state's entry floor never decreases", () => `it was ${nameOf(entries.floor)}`);
  demand(
    order === 0 || (isChosen && spec.cluster.isDurableAtMajority(host, floor)),
    'an entry is evicted only once a majority has it on disk',
    () =>
      isChosen
        ? `no majority has a durable commit point at ${line.floor}`
        : 'the base is not known to be chosen',
  );
  if (isChosen) return withEntries(base, evicted(entries, floor));
  demand(
    (line.stamps ?? []).every((stamp) => stamp === votedOf(line.vote).name),
    'the entries of an open base are restamped',
    () => `${line.base} is not known to be chosen`,
  );
  return entries.runs.length === 0 ? base : withEntries(base, restamped(entries));
}

/** Rule 1. Returns the state of the vote. */
export function withStamps(built: CounterState, line: Accept): CounterState {
  const { ballot, slot } = votedOf(line.vote);
  const entries = stamped(built.entries, ballot, slot);
  const expected = entries.runs.map(({ stamp }) => nameOf(stamp));
  demand(
    String(line.stamps ?? []) === String(expected),
    'an entry has the stamp of the vote that last wrote it',
    () => `expected the stamps ${expected.join(', ') || 'of no entries'}`,
  );
  return withEntries(built, entries);
}

/** Rule 4. Checks the proposer's lookups, and returns a context that repeats them. `base` is null if it is unknown. */
export function keyContextOf(replica: Replica, base: CounterState | null, line: Accept): ApplyContext {
  const { spec, host } = replica;
  const { commitPoint, acks } = host.memory;
  const { lookups = [], isFull = false, capacity: maxRecentBytes } = line;
  const floor = higherVote(
    acks.floor,
    higherVote(base?.entries.floor ?? null, votedOrNone(line.floor ?? null)),
  );
  demand(
    lookups.length === 0 || compareVotes(commitPoint, floor) >= 0,
    'a row is looked up only at or above the entry floor',
    () => `the commit point is ${nameOf(commitPoint)}, and the entry floor is ${nameOf(floor)}`,
  );
  for (const text of lookups) checkLookup(replica, text, line);
  const found = new Map(lookups.map((text) => [entryIdOf(text), text]));
  const get = (_counter: string, id: string) => {
    const text = found.get(id);
    demand(text !== undefined, 'a key that is not recent is looked up', () => `${id} was not`);
    return spec.entries.find(text);
  };
  const stored = {
    commitPoint,
    floor: acks.floor,
    horizon: acks.horizon,
    closed: acks.closed,
    evictionPoint: null,
    isFull,
    maxRecentBytes,
    get,
  };
  return { counter: spec.name, stored, now: line.at };
}

function checkLookup({ spec, host, rows }: Replica, text: string, line: Accept): void {
  const id = entryIdOf(text);
  const latest = spec.entries.latest(id);
  // A vote whose base is below a chosen one is never chosen, so it doesn't matter what its proposer found.
  const isStale = compareVotes(votedOrNone(line.base), spec.chosen) < 0;
  if (latest !== null && spec.entries.isComplete && !isStale) {
    const { horizon } = host.memory.acks;
    const isExpired = latest.expiresAt <= horizon && (text === id || stampedOf(text).expiresAt <= horizon);
    demand(
      isExpired || text === rowText(latest),
      'a lookup agrees with the chosen entry',
      () => `expected ${rowText(latest)}`,
    );
  }
  const own = rows.byId.get(id)?.text ?? id;
  demand(text === own, "a lookup returns the node's row", () => `expected ${own}`);
}
