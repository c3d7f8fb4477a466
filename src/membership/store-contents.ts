/** Examines the contents of a store when its node enters or leaves a cluster. */
import { counts, zero } from '../counter/state.ts';
import { COUNTERS_PER_PAGE } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Store } from '../store/store.ts';

const GIVEN_UP_ADVICE =
  'This node answered them 202, and will not send them any more. The cluster may have counted them before.';

/** Whether an increment may have been counted with the help of this store. Promises and pending increments are no help. */
export function holdsVotes(store: Store): boolean {
  if (!store.holdsCounters()) return false;
  if (store.lastChange() > 0) return true;
  for (let page = store.registers(null, COUNTERS_PER_PAGE); page.length > 0; ) {
    if (page.some(({ register }) => register.vote !== null || register.chosen !== null)) return true;
    page = store.registers(page.at(-1)?.counter ?? null, COUNTERS_PER_PAGE);
  }
  return false;
}

/** Logs the pending increments of a node that is out for good, per counter. */
export function logGivenUp(store: Store, self: NodeId, log: Log): void {
  for (let page = store.allPending(null, COUNTERS_PER_PAGE); page.length > 0; ) {
    for (const counter of page) {
      const { pending, register } = store.load(counter) ?? {};
      const state = register?.chosen?.state ?? zero;
      let amount = 0n;
      for (const batch of [pending?.sealed, pending?.open])
        if (batch != null && !counts(state, self, batch.number)) amount += batch.amount;
      if (amount !== 0n)
        log('warn', 'increments given up', { counter, amount: `${amount}`, advice: GIVEN_UP_ADVICE });
    }
    page = store.allPending(page.at(-1) ?? null, COUNTERS_PER_PAGE);
  }
}
