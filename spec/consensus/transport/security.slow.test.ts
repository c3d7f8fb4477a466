import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { OPEN, type Security } from '../../../src/base/security/security.ts';
import { nodeEndpoint } from '../../../src/consensus/cluster/addresses.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { createPeerClient } from '../../../src/consensus/transport/peer-client.ts';
import {
  authority,
  foreignAuthority,
  type Given,
  HOSTS,
  identity,
  newCa,
  securityOf,
} from '../../base/security/credentials.ts';
import { FakeClock } from '../../fake-clock.ts';
import { until } from '../../until.ts';
import { numbered, portOf, received, startNode, type TestNode, tickSlowly } from './nodes.ts';

const secret = 'a'.repeat(32);
const ca = authority.certificate;
const own = await identity();
const foreign = await identity(foreignAuthority);
const foreignCa = foreignAuthority.certificate;
const elsewhere = await identity(authority, ['10.0.0.1']);
const expired = await identity(authority, HOSTS, 0);
const root = await newCa(null);
const [intermediate, sibling] = [await newCa(root), await newCa(root)];
const belowIntermediate = { own: await identity(intermediate), ca: intermediate.certificate };

/** Two configured nodes, after the first one has dialed once. */
async function pair(t: ExecutionContext, dialing: Security, accepting: Security) {
  const first = await startNode('127.0.0.1', 'first', dialing);
  const second = await startNode('127.0.0.2', 'second', accepting);
  const nodes = [first, second] as const;
  for (const { configure } of nodes) configure(nodes.map(({ node }) => node));
  t.teardown(async () => void (await Promise.all(nodes.map((node) => node.kill()))));
  await tickSlowly(1, ...nodes);
  return nodes;
}

/** Waits for a link rejection in the node's log, and returns its reason. */
async function rejectionAt({ logged }: TestNode): Promise<unknown> {
  const rejection = () => logged.find(({ event }) => event === 'link rejected');
  await until(() => rejection() !== undefined);
  return rejection()?.fields.reason;
}

const modes: Readonly<Record<string, Given>> = {
  'a secret': { secret },
  'certificates from the CA': { own, ca },
  'an intermediate CA as the trust anchor': belowIntermediate,
  'any certificates and a secret': { own, secret },
  'certificates from the CA and a secret': { own, ca, secret },
};

for (const [what, given] of Object.entries(modes)) {
  test(`a node with ${what} rejects an unauthenticated client`, (t) => {
    t.regex(String(securityOf(given).rejectionReason(new Socket())), /^peer authentication required: /);
  });

  test(`nodes with ${what} open a link and can send each other requests`, async (t) => {
    const [first, second] = await pair(t, securityOf(given), securityOf(given));
    await until(() => first.links.alive().size + second.links.alive().size === 2);
    first.links.send(second.node, [numbered(7)], NO_ACKS);
    await until(() => received(second).length === 1);
    t.deepEqual(await first.links.whoAmI([first.node, second.node]), [first.node]);
  });

  test(`a node with ${what} cannot link to an unsecured node in either direction`, async (t) => {
    const security = securityOf(given);
    const [open] = await pair(t, OPEN, security);
    t.regex(
      String(await rejectionAt(open)),
      given.own === undefined ? /^peer authentication required: / : /^TLS only/,
    );
    const [secured] = await pair(t, securityOf(given), OPEN);
    t.regex(
      String(await rejectionAt(secured)),
      given.own === undefined ? /has no secret/ : /does not use TLS/,
    );
  });

  test(`nodes stay linked during a rolling change to ${what}`, async (t) => {
    const changing = () => securityOf(given, { acceptsUnsecured: true });
    const steps: readonly (readonly [Security, Security])[] = [
      [OPEN, changing()],
      [changing(), OPEN],
      [changing(), changing()],
      [changing(), securityOf(given)],
      [securityOf(given), changing()],
    ];
    for (const [dialing, accepting] of steps) {
      const [first] = await pair(t, dialing, accepting);
      await until(() => first.links.alive().size === 1);
    }
    t.pass();
  });
}

test('with tokens, a cluster moves between a secret and TLS without admitting anyone else', async (t) => {
  const changing = () => securityOf({ own, ca, secret }, { acceptsUnsecured: true, requiresPeerAuth: true });
  t.regex(String(changing().rejectionReason(new Socket())), /^peer authentication required: /);
  for (const given of [{ secret }, { own, ca }, { own, ca, secret }]) {
    const [dialing] = await pair(t, changing(), securityOf(given));
    const [dialed] = await pair(t, securityOf(given), changing());
    await until(() => dialing.links.alive().size + dialed.links.alive().size === 2);
  }
  const [open] = await pair(t, OPEN, changing());
  t.regex(String(await rejectionAt(open)), /^peer authentication required: /);
  const [secured] = await pair(t, changing(), OPEN);
  t.regex(String(await rejectionAt(secured)), /has no secret/);
});

const mismatches: readonly (readonly [string, Given, Given, RegExp])[] = [
  ['a different secret', { secret }, { secret: 'b'.repeat(32) }, /has a different secret/],
  [
    'a certificate from another CA',
    { own, ca },
    { own: foreign, ca: foreignCa },
    /^TLS handshake failed: self-signed certificate in certificate chain/,
  ],
  [
    'a certificate for another address',
    { own, ca },
    { own: elsewhere, ca },
    /^TLS handshake failed: IP: 127\.0\.0\.2 is not in the cert's list: 10\.0\.0\.1/,
  ],
  ['an expired certificate', { own, ca }, { own: expired, ca }, /expired/],
];

for (const [what, given, other, reason] of mismatches) {
  test(`a node with ${what} gets no link, and the reason is logged`, async (t) => {
    const [first] = await pair(t, securityOf(given), securityOf(other));
    t.regex(String(await rejectionAt(first)), reason);
    t.is(first.links.alive().size, 0);
  });
}

test('a node verifies client certificates, and logs each failure reason once', async (t) => {
  const security = securityOf({ own, ca });
  // This node trusts both CAs, but presents a certificate from the foreign one.
  const caller = securityOf({ own: foreign, ca: `${foreignCa}${ca}` });
  const [first] = await pair(t, caller, security);
  const reason = await rejectionAt(first);
  t.regex(String(reason), /^peer authentication required: .*SELF_SIGNED_CERT_IN_CHAIN$/);
  t.deepEqual(
    security.logged.map(({ event, fields }) => [event, fields.from, fields.reason]),
    [['connection rejected', '127.0.0.1', reason]],
  );
});

test('a node with an expired certificate logs the reason and advice', async (t) => {
  const [first] = await pair(t, securityOf({ own: expired, ca }), securityOf({ own, ca }));
  t.regex(String(await rejectionAt(first)), /CERT_HAS_EXPIRED$/);
  t.regex(String(first.logged.find(({ event }) => event === 'link rejected')?.fields.advice), /--tls-cert/);
});

test('a node without TLS that dials a TLS port gets a hint about TLS', async (t) => {
  const [first] = await pair(t, securityOf({ secret }), securityOf({ own, secret }));
  t.regex(String(await rejectionAt(first)), /requires TLS/);
});

test('a recorded challenge-response cannot be replayed', async (t) => {
  const security = securityOf({ secret });
  const { node, kill } = await startNode('127.0.0.1', 'called', security);
  t.teardown(kill);
  const { host, port } = nodeEndpoint(node);
  const sent: Buffer[] = [];
  const proxy = createServer((caller) => {
    const called = connect(port, host);
    caller.on('data', (bytes: Buffer) => sent.push(bytes)).pipe(called);
    called.pipe(caller);
  }).listen(0, host);
  await once(proxy, 'listening');
  t.teardown(() => proxy.close());
  const client = createPeerClient(new FakeClock(), securityOf({ secret }));
  t.is((await client.requestPeer(`${host}:${portOf(proxy)}`, '/peer/nonce'))?.body, 'called');

  const attacker = connect(port, host);
  attacker.end(Buffer.concat(sent));
  const response = await buffer(attacker);
  t.false(response.includes('called'));
  t.is(response.length, 1 + 32 + 32);
  t.deepEqual(
    security.logged.map(({ fields }) => fields.reason),
    ['the client has a different secret'],
  );
});

test('trusting an intermediate CA does not trust its root or its siblings', async (t) => {
  for (const issuer of [root, sibling]) {
    const { key, certificate } = await identity(issuer);
    const chain = certificate + (issuer === root ? '' : issuer.certificate) + root.certificate;
    const outsider = { own: { key, certificate: chain }, ca: root.certificate + intermediate.certificate };
    const [dialing] = await pair(t, securityOf(outsider), securityOf(belowIntermediate));
    t.regex(String(await rejectionAt(dialing)), /^peer authentication required: /);
    const [member] = await pair(t, securityOf(belowIntermediate), securityOf(outsider));
    t.regex(String(await rejectionAt(member)), /^TLS handshake failed: /);
  }
});

test('an older node with the same secret authenticates, so that it can learn of a version mismatch', async (t) => {
  const { node, kill } = await startNode('127.0.0.1', 'called', securityOf({ secret }));
  t.teardown(kill);
  const { host, port } = nodeEndpoint(node);
  const nonce = Buffer.alloc(32);
  const socket = connect(port, host);
  socket.write(Buffer.concat([Buffer.of(1), nonce]));
  const [challenge] = await once(socket, 'data');
  const sign = (role: string) =>
    createHmac('sha256', secret).update(role).update(nonce).update(challenge.subarray(1)).digest();
  socket.end(sign('caller'));
  t.deepEqual((await buffer(socket)).subarray(0, 32), sign('called'));
});
