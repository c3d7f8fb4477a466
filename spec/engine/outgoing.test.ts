import test from 'ava';
import { Outgoing } from '../../src/engine/engine.ts';
import { chosen, prepare } from './messages.ts';
import { peerWords } from './test-node.ts';

function testCluster() {
  const frames: string[] = [];
  const transport = {
    send: (to: string, messages: readonly Parameters<typeof peerWords>[0][]) =>
      void frames.push(`${to}: ${messages.map(peerWords).join('; ')}`),
  };
  return { outgoing: new Outgoing(transport), sent: () => frames.splice(0) };
}

test('lazy messages are sent in order, along with the next urgent message or an explicit flush', (t) => {
  const { outgoing, sent } = testCluster();
  outgoing.put('b', chosen('x', '1.a/1'), true);
  outgoing.put('c', chosen('x', '1.a/1'), true);
  outgoing.send('urgent');
  t.deepEqual(sent(), []);
  outgoing.put('b', prepare('y', '1.a'), false);
  outgoing.put('b', chosen('z', '1.a/1'), true);
  outgoing.send('urgent');
  t.deepEqual(sent(), ['b: x chosen 1.a/1; y prepare 1.a; z chosen 1.a/1']);
  outgoing.send('all');
  t.deepEqual(sent(), ['c: x chosen 1.a/1']);
  outgoing.send('all');
  t.deepEqual(sent(), [], 'once');
  outgoing.put('b', chosen('z', '1.a/2'), true);
  outgoing.send('urgent');
  t.deepEqual(sent(), [], 'an earlier urgent message makes no difference');
});

test('cleared messages are never sent', (t) => {
  const { outgoing, sent } = testCluster();
  outgoing.put('b', prepare('y', '1.a'), false);
  outgoing.clear();
  outgoing.send('all');
  t.deepEqual(sent(), []);
});
