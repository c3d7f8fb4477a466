import test from 'ava';
import { firstMembership } from '../../../src/consensus/cluster/membership.ts';
import { identify, locate } from '../../../src/consensus/membership/self-discovery.ts';
import { parseListen } from '../../../src/service/settings.ts';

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

interface Network {
  /** The addresses that lead to the node. */
  readonly reachable?: readonly string[];
  /** The IP addresses of every host name. */
  readonly records?: readonly string[];
  readonly sourceFor?: (address: string) => Promise<string | null>;
}

function restart(own: string, peer: string, listen: string, network: Network = {}): Promise<string> {
  const { reachable = [], records = [], ...routes } = network;
  return locate(firstMembership('id', own, [own, peer].sort()), {
    advertise: null,
    listen: parseListen(listen),
    findSelf: async (nodes) => nodes.filter((node) => reachable.includes(node)),
    resolve: async () => records,
    ...routes,
  });
}

test('a node keeps its hostname even while that still resolves to its previous IP address', async (t) => {
  t.is(await restart('pod-1', '127.0.0.2', '0.0.0.0:7777'), 'pod-1');
});

test('a node behind a port mapping keeps its hostname while DNS is down or lags behind', async (t) => {
  t.is(await restart('pod-1:17777', '127.0.0.2', '0.0.0.0:7777'), 'pod-1:17777');
});

test('a node keeps its hostname when it moves to another port', async (t) => {
  t.is(await restart('pod-1', '127.0.0.2', '0.0.0.0:7778', { reachable: ['pod-1:7778'] }), 'pod-1:7778');
});

test('a node prefers its mapped port to the one that it listens on', async (t) => {
  const reachable = ['pod-1', 'pod-1:17777'];
  t.is(await restart('pod-1:17777', '127.0.0.2', '0.0.0.0:7777', { reachable }), 'pod-1:17777');
});

const from = (source: string): Network => ({ sourceFor: async () => source });

test('a node that listens on one address moves to that address', async (t) => {
  t.is(await restart('127.0.0.4', '127.0.0.2', '127.0.0.5:7777'), '127.0.0.5');
  t.is(await restart('10.0.0.4', '10.0.0.2', '10.0.0.5:7777', from('10.0.0.9')), '10.0.0.5');
});

test('a node behind a local proxy does not move to its loopback address', async (t) => {
  t.is(await restart('10.0.0.4', '10.0.0.2', '127.0.0.1:7777', from('10.0.0.5')), '10.0.0.5');
});

test('a node that listens only on IPv4 does not move to an IPv6 address', async (t) => {
  const sourceFor = async (address: string) => (address.includes(':') ? 'fd00::5' : '10.0.0.5');
  const network = { records: ['fd00::2', '10.0.0.2'], sourceFor };
  t.is(await restart('10.0.0.4', 'pod-2', '0.0.0.0:7777', network), '10.0.0.5');
});

test('a node that has only a link-local address so far keeps its address', async (t) => {
  t.is(await restart('fd00::4', 'fd00::2', '[::]:7777', from('fe80::4')), 'fd00::4');
});
