import test from 'ava';
import { isMajority, majority } from '../../../src/consensus/paxos/environment.ts';

const nodes = (size: number) => Array.from({ length: size }, (_, i) => `10.0.0.${i + 1}`);

test('a majority is the smallest size at which any two quorums intersect', (t) => {
  for (let size = 1; size <= 128; size += 1) {
    t.true(2 * majority(size) > size, `${size} nodes`);
    t.true(2 * (majority(size) - 1) <= size, `${size} nodes`);
  }
});

/** Yields every subset of `voters`. */
function* subsets(voters: readonly string[]): Generator<Set<string>> {
  const [first, ...rest] = voters;
  if (first === undefined) {
    yield new Set();
    return;
  }
  for (const yes of subsets(rest)) {
    yield yes;
    yield new Set(yes).add(first);
  }
}

test('a set of nodes is a majority exactly when it has more than half of them', (t) => {
  for (let size = 1; size <= 7; size += 1) {
    for (const yes of subsets(nodes(size))) {
      t.is(isMajority(nodes(size), [...yes]), yes.size > size / 2, `${[...yes]} of ${size}`);
    }
  }
});

test('non-members do not count toward a majority', (t) => {
  t.false(isMajority(nodes(3), ['10.0.0.1', '10.9.9.9', '10.9.9.8']));
});
