import test from 'ava';
import { check, describe } from './check.ts';
import { corruptions } from './corruptions-of-entries.ts';
import { sampleOf } from './forgery.ts';
import type { Line } from './line.ts';
import { testRejections } from './rejecting.ts';
import { recordEntries } from './scripted.ts';
import { recordEntriesSeed, tracesOf } from './simulated.ts';

const script = recordEntries();

test('the trace checker allows keys and holds across evictions, purges, a catch-up and a failover', (t) => {
  const responses: string[] = [];
  const { violation } = check(tracesOf(script), {
    killed: true,
    onEvent(line) {
      if (line.event === 'operations answered' && ['paid', 'stock', 'open'].includes(line.counter ?? ''))
        responses.push(`${line.counter} ${line.value ?? line.error}`);
    },
  });
  t.is(violation && describe(violation), null);
  t.deepEqual(responses, [
    ...['paid 5', 'paid 10', 'paid 15', 'paid 20', 'paid 5', 'paid reused'],
    ...['stock 0', 'stock 32', 'stock 32', 'open 5', 'paid 25'],
  ]);
});

test('the trace checker allows a sampled trace, in which other counters move the entry floor and the horizon', (t) => {
  for (const sampled of ['first', 'paid', 'stock', 'gone', 'missed', 'open']) {
    const { violation, summary } = check(tracesOf(sampleOf(script, sampled)), { killed: true });
    t.is(violation && describe(violation), null, sampled);
    t.is(summary.counters, 1);
  }
});

test('the trace checker allows every trace from simulated keys and holds', (t) => {
  let rows = 0;
  const onEvent = ({ event }: Line) => {
    if (event === 'row stored') rows += 1;
  };
  for (const seed of [1, 2, 3, 4]) {
    const { violation } = check(tracesOf(recordEntriesSeed(seed)), { killed: true, onEvent });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
  t.true(rows > 100, `${rows} rows`);
});

testRejections(corruptions, [() => script]);
