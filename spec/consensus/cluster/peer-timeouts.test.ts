import test from 'ava';
import { ticks } from '../../../src/base/limits.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import { Suspicion, Topology } from '../../../src/consensus/cluster/topology.ts';
import { linkTimings } from '../../../src/consensus/transport/timings.ts';
import { defaultSettings, settingOptions } from '../../../src/service/settings.ts';

test('the default of --peer-timeout gives the default timeouts', (t) => {
  const expected = { heartbeat: 500, request: 1_000, cloneCheck: 500, slowAfter: 750, status: 250 };
  t.deepEqual([peerTimeouts(), peerTimeouts(defaultSettings().peerTimeout)], [expected, expected]);
});

test('--peer-timeout takes a duration from 500ms to 10s', (t) => {
  const option = settingOptions().find(({ envVar }) => envVar === 'QUORATE_PEER_TIMEOUT');
  const parse = (text: string) => option?.parseArg?.(text, 0);
  t.deepEqual(['500ms', '10s'].map(parse), [500, 10_000]);
  for (const text of ['499ms', '11s', '5', ''])
    t.throws(() => parse(text), { message: /^Expected a duration from 500ms to 10s/ });
});

test('a longer peer timeout lets a link be silent for longer, and changes none of its other timings', (t) => {
  t.deepEqual(linkTimings(3, peerTimeouts(5_000)), { ...linkTimings(3), heartbeatTimeout: ticks(5_000) });
});

test('a longer peer timeout delays the verdict that a node is slow', (t) => {
  const topology = Object.assign(new Topology(() => true, peerTimeouts(5_000)), { threshold: 50 });
  const suspicion = new Suspicion();
  const verdicts = [7_499, 1, 1].map((elapsed) => {
    suspicion.review(100, topology, elapsed);
    return suspicion.isConfirmed;
  });
  t.deepEqual(verdicts, [false, false, true]);
});
