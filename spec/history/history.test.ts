import test from 'ava';
import { observed } from './fixtures.ts';
import { kept } from './kept.ts';
import { linearizable } from './linearizable.ts';
import { monotone } from './monotone.ts';
import { InvariantViolation, type Operation } from './operation.ts';
import { recorded } from './recorded.ts';

const historyOf = (...operations: Operation[]) => ({ operations });
const violation = (message: RegExp) => ({ instanceOf: InvariantViolation, message });

const first = observed('increment', [0, 10], 'counted', 0o1n, { amount: 0o1n });
const second = observed('increment', [20, 30], 'counted', 0o11n, { amount: 0o10n });

for (const [title, wrong, message] of [
  ['a read that misses an earlier increment', observed('read', [40, 50], 'read', 0o1n), /go back in time/],
  [
    'a result that misses its own increment',
    observed('increment', [40, 50], 'counted', 0o1011n, { amount: 0o100n }),
    /does not include its own/,
  ],
  [
    'two increments with the same result',
    observed('increment', [15, 50], 'counted', 0o11n, { amount: 0o1n }),
    /same result/,
  ],
  [
    'a read that sees a later increment',
    observed('read', [12, 14], 'read', 0o11n),
    /includes the later|back in time/,
  ],
  [
    'two results that each lack part of the other',
    observed('read', [25, 50], 'read', 0o101n),
    /inconsistent/,
  ],
] as const) {
  test(`the "linearizable" check detects ${title}`, (t) => {
    t.notThrows(() => linearizable(historyOf(first, second, observed('read', [25, 50], 'read', 0o1n))));
    t.throws(() => linearizable(historyOf(first, second, wrong)), violation(message));
  });
}

test('the "recorded" check detects a read that misses a 202 from a node that it reached', (t) => {
  const promised = observed('increment', [0, 10], 'recorded', 0n, { amount: 0o1n });
  const others = { node: 'c', unresponsive: ['a'] };
  t.notThrows(() => recorded(historyOf(promised, observed('read', [20, 30], 'read', 0n, others))));
  t.notThrows(() => recorded(historyOf(promised, observed('read', [5, 30], 'read', 0n))), 'they overlap');
  t.throws(
    () => recorded(historyOf(promised, observed('read', [20, 30], 'read', 0n))),
    violation(/misses increment 8\^0/),
  );
});

test('the "monotone" check detects a local read that goes backward', (t) => {
  const values = [observed('value', [11, 20], 'read', 0o1n), observed('value', [5, 10], 'read', 0o11n)];
  t.throws(
    () => monotone(historyOf(...values)),
    violation(/from 11 to 20 ms: read = 0o1 is lower than the earlier/),
  );
  t.notThrows(() => monotone(historyOf(...values.map((value) => ({ ...value, start: 0 })))), 'they overlap');
  const elsewhere = values.map((value, i) => ({ ...value, node: `${i}` }));
  t.notThrows(() => monotone(historyOf(...elsewhere)));
});

test('the "kept" check detects a lost 200 or 202, and a rejected increment that was applied', (t) => {
  for (const outcome of ['counted', 'recorded'] as const) {
    const history = historyOf(observed('increment', [0, 10], outcome, 0n, { amount: 0o1n }));
    t.notThrows(() => kept(history, new Map([['hits', 0o1n]])));
    t.throws(() => kept(history, new Map([['hits', 0o10n]])), violation(/is lost/));
  }
  for (const outcome of ['unknown', 'lost'] as const) {
    const history = historyOf(observed('increment', [0, 10], outcome, 0n, { amount: 0o1n }));
    t.notThrows(() => kept(history, new Map([['hits', 0o1n]])));
    t.notThrows(() => kept(history, new Map()));
  }
  const rejected = historyOf(observed('increment', [0, 10], 'rejected', 0n, { amount: 0o1n }));
  t.notThrows(() => kept(rejected, new Map()));
  t.throws(() => kept(rejected, new Map([['hits', 0o1n]])), violation(/is counted/));
});
