import test from 'ava';
import { check, describe } from './check.ts';
import { corruptions } from './corruptions-of-terms.ts';
import { sampleOf } from './forgery.ts';
import type { Line } from './line.ts';
import { testRejections } from './rejecting.ts';
import { recordScript } from './scripted.ts';
import { recordLifecycle, tracesOf } from './simulated.ts';

const script = recordScript();

test('the trace checker allows purges, a full resync and a failover with an open vote', (t) => {
  const purged = new Set<string>();
  const { violation } = check(tracesOf(script), {
    killed: true,
    onEvent: (line) => line.event === 'purged' && purged.add(`${line.counter} at ${line.node}`),
  });
  t.is(violation && describe(violation), null);
  for (const one of ['gone at a', 'gone at b', 'gone at c', 'again at a']) t.true(purged.has(one), one);
});

test('the trace checker allows a trace of any single counter, as sampling produces', (t) => {
  for (const sampled of ['kept', 'gone', 'again', 'late', 'open', 'none']) {
    const { violation, summary } = check(tracesOf(sampleOf(script, sampled)), { killed: true });
    t.is(violation && describe(violation), null, sampled);
    t.is(summary.counters, sampled === 'none' ? 0 : 1);
  }
});

test('the trace checker allows every trace from simulated deletes, expiry and purges', (t) => {
  let purges = 0;
  // Any change to the protocol shifts the runs, so a fixed list of seeds would soon have too few purges.
  for (let seed = 10; seed < 40 && (seed < 16 || purges < 20); seed += 1) {
    const onEvent = ({ event }: Line) => {
      if (event === 'purged') purges += 1;
    };
    const { violation } = check(tracesOf(recordLifecycle(seed)), { killed: true, onEvent });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
  t.true(purges >= 20, `${purges} purges`);
});

testRejections(corruptions, [() => script]);
