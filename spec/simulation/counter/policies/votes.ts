/** Checks what the clients of one customer have seen against its chosen states, which are passed in order. */

import { deepStrictEqual } from 'node:assert/strict';
import type { NodeId } from '../../../../src/consensus/paxos/ballot.ts';
import { type Entry, recentEntry, rowsAbove } from '../../../../src/consensus/register/recent-entries.ts';
import type { BatchNumber } from '../../../../src/consensus/register/state.ts';
import { creditsLeft, takenFrom } from '../../../../src/counter/accounts/credits.ts';
import { paidBy } from '../../../../src/counter/accounts/ledger.ts';
import {
  type ActivityEntry,
  type Content,
  decodeContent,
  type GrantEntry,
  NAMESPACES,
} from '../../../../src/counter/entries/entry.ts';
import { held, heldIn } from '../../../../src/counter/holds/hold-groups.ts';
import { HISTORY_ID, withHistoryLoaded } from '../../../../src/counter/state/history-entry.ts';
import { unsealed } from '../../../../src/counter/state/sealed.ts';
import type { CounterState } from '../../../../src/counter/state/state.ts';
import type { Value } from '../../../../src/counter/value.ts';
import { grantKey } from '../../../../src/service/api/keys.ts';
import { EPOCH } from '../../host.ts';
import { must } from '../../violation.ts';
import { type Account, hex, sum } from './account.ts';

export function batchId(origin: NodeId, { incarnation, sequence }: BatchNumber): string {
  return `${origin} ${incarnation}.${sequence}`;
}

/** An origin replays its batch on a summary. If the batch is the last one of its vote, that must lead to the vote's value. */
export function checkReplays(
  { replies }: Account,
  states: readonly CounterState[],
  unchosen: readonly CounterState[],
): void {
  // A proposer that recovers a vote drops the records of abandoned batches, so an earlier batch can then seem to be the last.
  const seen = new Set(
    unchosen.flatMap(({ batches }) =>
      batches.slice(0, -1).map(({ origin, number }) => batchId(origin, number)),
    ),
  );
  for (const state of states)
    for (const batch of state.batches) {
      const id = batchId(batch.origin, batch.number);
      const reply = seen.has(id) ? undefined : replies.get(id);
      seen.add(id);
      if (reply === undefined || batch !== state.batches.at(-1) || batch.verdicts !== '') continue;
      const view = (value: Value) => ({ ...admissionOf(value, reply.time), ttl: value.ttl });
      must('replay', () =>
        deepStrictEqual(view(reply.result.value), view(state), `${id} replayed another value`),
      );
    }
}

/** All that a response reports about an account. */
export function admissionOf({ total, exists, meters, holds, account }: Value, time: number) {
  const periods = meters
    .filter(({ history }) => history?.status === 'open')
    .map(({ id, ends, used, tag, ledger }) => [
      id,
      ends,
      used,
      heldIn(holds, tag),
      paidBy('credited', ledger),
      paidBy('over', ledger),
    ]);
  return { total, exists, periods, held: held(holds, 'up'), credits: creditsLeft(account, time) };
}

/** The contents of the entries in a state whose IDs start with `namespace`, by ID. */
function contentsIn<C extends Content>({ entries }: CounterState, namespace: string): [string, C][] {
  const rows = rowsAbove(entries, '', null).filter(({ id }) => id.startsWith(namespace));
  return rows.map(({ id, content }) => [id, decodeContent(content) as C]);
}

/**
 * In every state, each grant is what its entry says, and has paid for no more than its amount. Together, they have paid what the lines
 * call credited. None disappears with something left. `times` has an upper bound of the time of each state.
 */
export function checkCredits(
  account: Account,
  states: readonly CounterState[],
  times: ReadonlyMap<CounterState, number>,
): void {
  const demand = (holds: boolean, problem: string) => account.demand(holds, 'credits add up', problem);
  const entries = new Map<string, GrantEntry>();
  /** A refund to a revoked grant raises what is gone, without writing its entry. */
  const gone = new Map<number, bigint>();
  let history: Entry | null = null;
  for (const state of states) {
    history = recentEntry(state.entries, HISTORY_ID) ?? history;
    const time = times.get(state) as number;
    // After the last report, lines and grants reach the end of their retention.
    if (time > EPOCH + 4.5 * account.customer.cycle.length) break;
    for (const [id, entry] of contentsIn<GrantEntry>(state, NAMESPACES.grant)) entries.set(id, entry);
    const used = sum([...entries.values()], ({ id, tag, amount, expires, revoked, taken }) => {
      const grant = state.account?.grants.find((one) => one.tag === tag);
      if (grant === undefined) return amount === 0n ? 0n : amount - (taken ?? 0n);
      const isSame = grant.amount === amount && (grant.revoked === revoked || expires <= time);
      demand(isSame && 0n <= grant.used && grant.used <= amount, `grant ${id} has paid ${hex(grant.used)}`);
      gone.set(tag, takenFrom(grant));
      return grant.used;
    });
    const loaded = withHistoryLoaded(state, () => history, 0);
    demand(loaded !== null, 'a state refers to an earlier version of its history entry');
    const credited = sum(unsealed(loaded as CounterState).meters, ({ ledger }) => paidBy('credited', ledger));
    demand(used === credited, `the grants have paid ${hex(used)}, but the lines have ${hex(credited)}`);
  }
  for (const { id, amount, expires, taken } of account.grants) {
    const last = entries.get(id) as GrantEntry;
    const isSame = amount === 0n || (last.amount === amount && last.expires === expires);
    demand(
      isSame && [last.taken, gone.get(last.tag)].some((most) => (taken ?? 0n) <= (most ?? 0n)),
      `a response about the grant ${id} is no longer true`,
    );
  }
}

/** Each acknowledged change is in the activity once, and stays there. No other is there more often than it may have been applied. */
export function checkActivity(account: Account, states: readonly CounterState[]): void {
  const byId = new Map<string, ActivityEntry>();
  for (const [id, entry] of states.flatMap((state) =>
    contentsIn<ActivityEntry>(state, NAMESPACES.activity),
  )) {
    must('activity', () => deepStrictEqual(entry, byId.get(id) ?? entry, `${id} was overwritten`));
    byId.set(id, entry);
  }
  const demand = (counts: (one: ActivityEntry) => boolean, least: boolean, most: boolean, what: string) => {
    const times = [...byId.values()].filter(counts).length;
    account.demand(
      Number(least) <= times && times <= Number(most),
      'activity',
      `${what} is there ${times} times`,
    );
  };
  // Clearing may have changed nothing.
  for (const [at, { assignment, end, possible }] of account.changes.entries())
    demand(({ note }) => note === `${at}`, assignment !== '' && end < Infinity, possible > 0, `change ${at}`);
  for (const { id, amount } of account.grants) {
    const isGrant = ({ change }: ActivityEntry) => {
      const fields = JSON.parse(change);
      return fields.type === 'grant' && grantKey(fields.id).id === id;
    };
    demand(isGrant, amount > 0n, true, `the grant ${id}`);
  }
}
