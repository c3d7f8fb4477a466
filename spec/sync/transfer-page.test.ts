import test from 'ava';
import { encodeOne } from '../../src/codec/messages.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { type CounterState, zero } from '../../src/counter/state.ts';
import { BYTES_PER_PAGE, COUNTERS_PER_PAGE } from '../../src/limits.ts';
import { merged, pageOfStates } from '../../src/sync/state-transfer.ts';
import { run } from '../counter/batches.ts';
import { keyIdAt } from '../counter/uuids.ts';

const ballot = { round: 1, node: 'a' };

const keyed = Array.from({ length: 400 }, (_, at) => ({ ...GET, key: { id: keyIdAt(1, at), number: 1 } }));

const LARGE: Readonly<Record<string, CounterState>> = {
  'full of keys': run(zero, 1, ...keyed).state,
  'with long totals': { ...zero, total: 10n ** 10_000n },
};

for (const [title, state] of Object.entries(LARGE)) {
  test(`a page of states ${title} ends before it exceeds the size limit`, (t) => {
    const register = { promise: ballot, vote: { ballot, slot: 1, state }, chosen: null };
    const found = Array.from({ length: COUNTERS_PER_PAGE }, (_, at) => ({ counter: `${at}`, register }));
    const page = pageOfStates(found, COUNTERS_PER_PAGE, 2);
    const { length } = encodeOne({
      type: 'transferPage',
      epoch: 2,
      after: '',
      isTransferred: true,
      size: 0,
      ...page,
    });
    t.true(length < 2 * BYTES_PER_PAGE, `${length} bytes`);
    t.is(page.until, page.counters.at(-1)?.counter ?? '');
  });
}

test('merging pages keeps each counter once, with its highest vote and everything known about that vote', (t) => {
  const entry = (counter: string, slot: number, state: CounterState | null = null, isChosen = false) => ({
    counter,
    vote: { ballot, slot },
    state,
    isChosen,
  });
  const some = [entry('a', 1), entry('c', 1, zero, true), entry('d', 1, zero), entry('😀', 1)];
  const others = [entry('b', 1), entry('c', 2), entry('d', 1, null, true), entry('\uffff', 1)];
  const all = [some[0], others[0], entry('c', 2), entry('d', 1, zero, true), others[3], some[3]];
  t.deepEqual(merged(some, others), all);
  t.deepEqual(merged(others, some), all);
});
