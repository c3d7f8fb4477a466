import { queryObjects } from 'node:v8';
import test from 'ava';
import { startOf } from '../../../src/consensus/paxos/ballot.ts';
import { RecentNames } from '../../../src/consensus/sync/changes-names.ts';
import { SeededRandom } from '../../../testbed/random.ts';

const id = (slot: number) => ({ ballot: startOf(1), slot });

function allAbove(names: RecentNames, prefix: string, since: number, limit: number): string[] {
  const found = new Set<string>();
  let after: string | null = null;
  do {
    const page = names.page(prefix, id(since), after, limit);
    for (const name of page.names) if (name.startsWith(prefix)) found.add(name);
    after = page.until;
  } while (after !== null);
  return [...found].sort();
}

test('it either has all the names above an ID, or says that it may not', (t) => {
  let [covered, uncovered] = [0, 0];
  for (let seed = 1; seed <= 20; seed += 1) {
    const random = new SeededRandom(seed);
    const names = new RecentNames(null, random.pick([10, 300, 1_000]));
    const truth = new Map<string, number>();
    const nameOf = (length: number) => Array.from({ length }, () => random.pick([...'abcd😀😁'])).join('');
    for (let slot = 1; slot <= 1_500; slot += 1) {
      const name = nameOf(1 + random.below(6));
      // Records are not purged in the order of their votes.
      truth.set(name, Math.max(truth.get(name) ?? 0, slot - random.below(400)));
      names.add(name, id(truth.get(name) as number));
    }
    for (let query = 0; query < 30; query += 1) {
      const [prefix, since] = [nameOf(random.below(4)), random.below(1_500)];
      if (!names.covers(prefix, id(since))) {
        uncovered += 1;
        continue;
      }
      covered += 1;
      const expected = [...truth].filter(([name, slot]) => name.startsWith(prefix) && slot > since);
      t.deepEqual(allAbove(names, prefix, since, 7), expected.map(([name]) => name).sort());
    }
  }
  t.true(covered > 100 && uncovered > 100, `${covered} and ${uncovered}`);
});

test('churn under one prefix leaves the others covered', (t) => {
  const names = new RecentNames(null, 1_000);
  const random = new SeededRandom(1);
  names.add('app:stock:pears', id(1));
  for (let slot = 2; slot < 20_000; slot += 1)
    names.add(`app:rate:${random.next().toString(36).slice(2)}`, id(slot));
  t.false(names.covers('app:', id(1)));
  t.true(names.covers('app:stock:', id(1)));
  t.false(names.covers('app:stock:', id(0)));
  t.true(names.covers('app:stock:apples', id(0)));
});

test('a search examines few of the names below its ID', (t) => {
  const names = new RecentNames(null);
  for (let slot = 1; slot <= 20_000; slot += 1) names.add(`k${slot}`, id(slot));
  t.deepEqual(names.page('', id(19_999), null, 257), { names: ['k20000'], until: null });
});

test('the IDs of different ballots stay apart, and off the heap', (t) => {
  class Ballot {
    epoch = 1;
    term = 1;
    round = 0;
    node = '';
  }
  const idOf = (node: string, slot: number) => ({ ballot: Object.assign(new Ballot(), { node }), slot });
  const names = new RecentNames(null);
  for (let slot = 1; slot <= 20_000; slot += 1) names.add(`k${slot}`, idOf(slot % 2 ? 'b' : 'a', slot));
  t.true(queryObjects(Ballot, { format: 'count' }) < 200);
  t.deepEqual(
    ['k1', 'k2', 'k3', 'k4'].map((name) => names.has(name, idOf('b', 1))),
    [false, false, true, false],
  );
});
