/** Checks what the clients of one customer have seen against its chosen states, which are passed in order. */
import { deepStrictEqual } from 'node:assert/strict';
import { creditsLeft, type GrantReport } from '../../../src/counter/accounts/credits.ts';
import { decodeContent, NAMESPACES } from '../../../src/counter/entries/entry.ts';
import { rowsAbove } from '../../../src/counter/entries/recent-entries.ts';
import { held, heldIn } from '../../../src/counter/holds/hold-groups.ts';
import { type BatchNumber, type CounterState, zero } from '../../../src/counter/register/state.ts';
import type { Value } from '../../../src/counter/value.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import { must } from '../violation.ts';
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
export function admissionOf({ total, exists, meters, holds, credits }: Value, time: number) {
  const periods = meters
    .filter(({ history }) => history?.status === 'open')
    .map(({ id, ends, used, tag, ledger }) => [
      id,
      ends,
      used,
      heldIn(holds, tag),
      ledger?.credited,
      ledger?.over,
    ]);
  return { total, exists, periods, held: held(holds, 'up'), credits: creditsLeft(credits, time) };
}

/**
 * In every state, the credits that were granted equal those that are used, left, expired and revoked. `times` has an upper bound of
 * the time of each state.
 */
export function checkCredits(
  account: Account,
  states: readonly CounterState[],
  times: ReadonlyMap<CounterState, number>,
): void {
  const grants = new Map<string, GrantReport>();
  let [previous, used, expired] = [zero, 0n, 0n];
  for (const state of states) {
    const time = times.get(state) as number;
    let mayExpire = creditsLeft(previous.credits, 0) - creditsLeft(previous.credits, time);
    for (const { id, content } of rowsAbove(state.entries, '', null)) {
      const grant = id[0] === NAMESPACES.grant ? decodeContent(content) : null;
      if (grant?.type !== 'grant') continue;
      if (!grants.has(id) && grant.expires <= time) mayExpire += grant.amount;
      grants.set(id, grant);
    }
    // Lines are dropped after their retention.
    const credited = sum(state.meters, ({ ledger }) => sum(ledger?.lines ?? [], (line) => line.credited));
    if (credited > used) used = credited;
    const unrevoked = sum([...grants.values()], ({ amount, revoked }) => amount - (revoked ?? 0n));
    const gone = unrevoked - used - creditsLeft(state.credits, 0) - expired;
    account.demand(0n <= gone && gone <= mayExpire, 'credits add up', `${hex(gone)} have vanished`);
    [previous, expired] = [state, expired + gone];
  }
  for (const { id, amount, expires, revoked } of account.grants) {
    const last = grants.get(id);
    const isSame =
      last?.amount === amount && last.expires === expires && (revoked ?? last.revoked) === last.revoked;
    account.demand(isSame, 'credits add up', `a response about the grant ${id} is no longer true`);
  }
}
