import test from 'ava';
import { firstMembership } from '../../src/cluster/membership.ts';
import { identify, locate } from '../../src/membership/self-discovery.ts';
import { parseListen } from '../../src/settings.ts';

const MATCHES: readonly (readonly [listen: string, node: string, isSelf: boolean])[] = [
  ['0.0.0.0:7777', '127.0.0.1', true],
  ['0.0.0.0:7777', '127.0.0.2', true],
  ['0.0.0.0:7777', '127.0.0.1:7778', false],
  ['0.0.0.0:7777', '::1', false],
  ['[::]:7777', '127.0.0.1', true],
  ['127.0.0.1:7777', '127.0.0.1', true],
  ['127.0.0.1:7777', '127.0.0.2', false],
  ['[::ffff:127.0.0.1]:7777', '127.0.0.1', true],
  ['[0:0::1]:7777', '::1', true],
  ['[::1]:7777', '127.0.0.1', false],
];

for (const [listen, node, isSelf] of MATCHES) {
  test(`who listens on ${listen} is ${isSelf ? '' : 'not '}${node}`, async (t) => {
    const options = { advertise: null, listen: parseListen(listen), findSelf: async () => [] };
    const { type } = await identify([node], options);
    t.is(type, isSelf ? 'self' : 'unidentified');
  });
}

test('a node keeps its host name while that still leads to its former IP address', async (t) => {
  const membership = firstMembership('id', 'pod-1', ['127.0.0.2', 'pod-1']);
  const at = (listen: string) =>
    locate(membership, { advertise: null, listen: parseListen(listen), findSelf: async () => [] });
  t.is(await at('0.0.0.0:7777'), 'pod-1');
  t.is(await at('0.0.0.0:7778'), '127.0.0.1:7778');
});
