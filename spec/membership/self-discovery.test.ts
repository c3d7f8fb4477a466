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
  test(`a node listening on ${listen} ${isSelf ? 'recognizes' : 'does not recognize'} ${node} as itself`, async (t) => {
    const options = { advertise: null, listen: parseListen(listen), findSelf: async () => [] };
    const { type } = await identify([node], options);
    t.is(type, isSelf ? 'self' : 'unidentified');
  });
}

test('a node keeps its hostname even while that still resolves to its previous IP address', async (t) => {
  const membership = firstMembership('id', 'pod-1', ['127.0.0.2', 'pod-1']);
  const at = (listen: string) =>
    locate(membership, {
      advertise: null,
      listen: parseListen(listen),
      findSelf: async () => [],
      resolve: async () => [],
    });
  t.is(await at('0.0.0.0:7777'), 'pod-1');
  t.is(await at('0.0.0.0:7778'), '127.0.0.1:7778');
});
