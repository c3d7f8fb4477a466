import test from 'ava';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { zero } from '../../src/counter/state/state.ts';
import { ballot, id } from '../consensus/paxos/notes.ts';
import { MemoryDisk } from '../consensus/store/memory-store.ts';
import { observed } from '../history/fixtures.ts';
import { InvariantViolation } from '../history/operation.ts';
import { History } from './history.ts';
import { chain } from './invariants/chain.ts';
import { once } from './invariants/once.ts';
import { shown } from './invariants/shown.ts';

/** Totals are in octal: the first increment is 0o1, the second 0o10, the third 0o100. */
const NODES = 3;

function propose(history: History, name: string, slot: number, total: bigint): void {
  const vote = { ballot: ballot(name), slot, state: { ...zero, exists: true, total } };
  history.sent(name.slice(-1), 'hits', { type: 'accept', vote });
}

function accepted(history: History, name: string, slot: number, ...nodes: string[]): void {
  for (const node of nodes) history.sent(node, 'hits', { type: 'accepted', ballot: ballot(name), slot });
}

/** A vote that a and b have accepted. */
function choose(history: History, name: string, slot: number, total: bigint): void {
  propose(history, name, slot, total);
  accepted(history, name, slot, 'a', 'b');
}

const violation = (message: RegExp) => ({ instanceOf: InvariantViolation, message });

test('a vote is chosen when a majority has accepted it, and not before', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  propose(history, '1.a', 1, 0o1n);
  accepted(history, '1.a', 1, 'a', 'a');
  t.is(history.chosen.size, 0);
  accepted(history, '1.a', 1, 'c', 'b');
  t.deepEqual(
    history.chosen.get('hits')?.map(({ slot }) => slot),
    [1],
  );
});

test('the simulator detects two different states with the same ballot and slot', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  propose(history, '1.a', 1, 0o1n);
  propose(history, '1.a', 1, 0o1n);
  t.throws(() => propose(history, '1.a', 1, 0o10n), violation(/carries two different states/));
});

test('the simulator detects a vote that was accepted but never proposed', (t) => {
  t.throws(
    () => accepted(new History(COUNTER_MACHINE, NODES), '1.a', 1, 'a', 'b'),
    violation(/no node proposed it/),
  );
});

test('the "chain" invariant detects a chosen state that does not extend a lower one, in either order', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  choose(history, '2.b', 1, 0o11n);
  choose(history, '1.a', 1, 0o1n);
  t.notThrows(() => chain(history));
  choose(history, '1.a', 2, 0o101n);
  t.throws(() => chain(history), violation(/slot 1 does not extend slot 2/));
});

test('the "once" invariant detects an increment that is applied twice', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  choose(history, '1.a', 1, 0o111n);
  t.notThrows(() => once(history));
  choose(history, '1.a', 2, 0o121n);
  t.throws(() => once(history), violation(/slot 2 counts an increment twice/));
});

test('the "shown" invariant detects a value that was never chosen', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  history.operations.push(observed('value', [0, 10], 'read', 0n), observed('value', [20, 30], 'read', 0o1n));
  t.throws(() => shown(history), violation(/was never chosen/));
  choose(history, '1.a', 1, 0o1n);
  t.notThrows(() => shown(history));
});

/** Node c stores a commit point and no record. */
function commit(history: History, commitPoint: string): void {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'c');
  history.stored('c', { counters: [], shared: { ...disk.shared, commitPoint: id(commitPoint) } }, disk);
}

test('the "commit point" invariant detects a commit point that passes a chosen vote without its state', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  choose(history, 't1.a', 2, 0o1n);
  t.notThrows(() => commit(history, 't1.a/1'));
  t.throws(() => commit(history, 't1.a/2'), { message: /^commit point: c vouches for hits .* is .*0o1$/ });
});

test('the "commit point" invariant detects a vote that is chosen after a commit point has passed it', (t) => {
  const history = new History(COUNTER_MACHINE, NODES);
  commit(history, 't2.b/0');
  t.notThrows(() => choose(history, 't2.b', 1, 0o1n));
  t.throws(() => choose(history, 't1.a', 7, 0o1n), { message: /^commit point: .* later becomes/ });
});

test('the "commit point" invariant treats a dead state as the zero state', (t) => {
  const history = new History(COUNTER_MACHINE, NODES, ({ total }) => total <= 0o1n);
  choose(history, 't1.a', 1, 0o1n);
  t.notThrows(() => commit(history, 't1.a/5'));
  t.throws(() => choose(history, 't1.a', 3, 0o11n), { message: /later becomes/ });
});
