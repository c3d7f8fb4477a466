import test from 'ava';
import { nodeEndpoint, normalizeNode, parseNode } from '../../../src/consensus/cluster/addresses.ts';

const NORMALIZED: readonly (readonly [string, string, string, number])[] = [
  ['10.0.0.1', '10.0.0.1', '10.0.0.1', 7777],
  ['10.0.0.1:7777', '10.0.0.1', '10.0.0.1', 7777],
  ['10.0.0.1:7778', '10.0.0.1:7778', '10.0.0.1', 7778],
  ['10.0.0.1:1', '10.0.0.1:1', '10.0.0.1', 1],
  ['255.255.255.254:65535', '255.255.255.254:65535', '255.255.255.254', 65_535],
  ['localhost', 'localhost', 'localhost', 7777],
  ['Node-1.Example.com:7778', 'node-1.example.com:7778', 'node-1.example.com', 7778],
  ['quorate_1', 'quorate_1', 'quorate_1', 7777],
  ['::1', '::1', '::1', 7777],
  ['[::1]', '::1', '::1', 7777],
  ['[::1]:7777', '::1', '::1', 7777],
  ['[::1]:7778', '[::1]:7778', '::1', 7778],
  ['::1:7778', '::1:7778', '::1:7778', 7777],
  ['2001:DB8:0:0:1:0:0:1', '2001:db8::1:0:0:1', '2001:db8::1:0:0:1', 7777],
  ['[2001:0db8:0000:0000:0000:0000:0000:000A]:80', '[2001:db8::a]:80', '2001:db8::a', 80],
  ['::ffff:10.0.0.1', '10.0.0.1', '10.0.0.1', 7777],
  ['[::ffff:a00:1]:7778', '10.0.0.1:7778', '10.0.0.1', 7778],
  ['64:ff9b::10.0.0.1', '64:ff9b::a00:1', '64:ff9b::a00:1', 7777],
];

for (const [text, node, host, port] of NORMALIZED) {
  test(`the address ${text} normalizes to ${node}`, (t) => {
    t.deepEqual(parseNode(text), { kind: 'node', node, endpoint: { host, port } });
    t.is(normalizeNode({ host, port }), node);
    t.deepEqual(nodeEndpoint(node), { host, port });
    t.deepEqual(parseNode(node), parseNode(text), 'normalization is idempotent');
  });
}

const INVALID: readonly (readonly [string, RegExp])[] = [
  ['a..b', /not an IP address or a host name/],
  ['node-1.example.com.', /ends in a dot; remove the dot/],
  ['Node-1.example.com.:7778', /ends in a dot; remove the dot/],
  ['-a.example.com', /not an IP address or a host name/],
  [`${'a'.repeat(64)}.example.com`, /not an IP address or a host name/],
  ['münchen.example.com', /not an IP address or a host name/],
  ['node-1.0x7f', /not an IP address or a host name/],
  ['[node-1]:7778', /not an IP address or a host name/],
  ['', /not an IP address or a host name/],
  ['1.2.3', /not an IP address or a host name/],
  ['16909060', /not an IP address or a host name/],
  ['1.2.3.4.5', /not an IP address or a host name/],
  ['010.0.0.1', /not an IP address or a host name/],
  ['0x0a.0.0.1', /not an IP address or a host name/],
  ['10.0.0.256', /not an IP address or a host name/],
  [' 10.0.0.1', /not an IP address or a host name/],
  ['10.0.0.1\n', /not an IP address or a host name/],
  ['10.0.0.1/24', /not an IP address or a host name/],
  ['http://10.0.0.1', /a port/],
  ['１０.0.0.1', /not an IP address or a host name/],
  ['[10.0.0.1]', /not an IP address or a host name/],
  ['[10.0.0.1]:7778', /not an IP address or a host name/],
  ['[::1', /not an IP address or a host name/],
  ['::1]', /not an IP address or a host name/],
  ['[::1]7778', /not an IP address or a host name/],
  ['1::2::3', /not an IP address or a host name/],
  ['12345::', /not an IP address or a host name/],
  ['fe80::1%eth0', /not an IP address or a host name/],
  ['::10.0.0.1', /not an IP address or a host name/],
  ['10.0.0.1:', /a port that is not a number from 1 to 65535/],
  ['10.0.0.1:0', /a port/],
  ['10.0.0.1:65536', /a port/],
  ['10.0.0.1:07778', /a port/],
  ['10.0.0.1:+1', /a port/],
  ['10.0.0.1:80 ', /a port/],
  ['[::1]:', /a port/],
  ['[::1]:1e3', /a port/],
  ['0.0.0.0', /not the address of one host/],
  ['::', /not the address of one host/],
  ['[::ffff:0.0.0.0]:1', /not the address of one host/],
  ['255.255.255.255', /not the address of one host/],
  ['224.0.0.1', /not the address of one host/],
  ['ff02::1', /not the address of one host/],
  ['fe80::1', /link-local/],
];

for (const [text, reason] of INVALID) {
  test(`${JSON.stringify(text)} is not a valid node address`, (t) => {
    const parsed = parseNode(text);
    t.is(parsed.kind, 'invalid');
    if (parsed.kind === 'invalid') t.regex(parsed.reason, reason);
    t.throws(() => nodeEndpoint(text), { instanceOf: TypeError });
  });
}
