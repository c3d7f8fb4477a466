import { once } from 'node:events';
import { connect, createServer, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { nodeEndpoint } from '../../src/cluster/addresses.ts';
import { TICK_MS } from '../../src/limits.ts';
import { OPEN, type Security } from '../../src/net/security.ts';
import { createPeerClient } from '../../src/transport/peer-client.ts';
import {
  authority,
  foreignAuthority,
  type Given,
  HOSTS,
  identity,
  newCa,
  securityOf,
} from '../net/credentials.ts';
import { portOf, received, startNode, type TestNode, until } from './nodes.ts';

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

/** Two nodes that know each other's address. The first one dials. Their clocks run as in a process of their own. */
async function pair(t: ExecutionContext, dialing: Security, accepting: Security) {
  const first = await startNode('127.0.0.1', 'first', dialing);
  const second = await startNode('127.0.0.2', 'second', accepting);
  const nodes = [first, second] as const;
  for (const { configure } of nodes) configure(nodes.map(({ node }) => node));
  const clock = setInterval(() => {
    for (const { links } of nodes) links.tick();
  }, TICK_MS);
  t.teardown(async () => {
    clearInterval(clock);
    await Promise.all(nodes.map((node) => node.kill()));
  });
  return nodes;
}

/** Why the node has refused another one, or was refused. */
async function refusalAt({ logged }: TestNode): Promise<unknown> {
  const refusal = () => logged.find(({ event }) => event === 'link refused');
  await until(() => refusal() !== undefined);
  return refusal()?.fields.reason;
}

const ways: Readonly<Record<string, Given>> = {
  'a secret': { secret },
  'certificates by the authority': { own, ca },
  'an intermediate CA as the trust anchor': belowIntermediate,
  'any certificates and a secret': { own, secret },
  'certificates by the authority and a secret': { own, ca, secret },
};

for (const [what, given] of Object.entries(ways)) {
  test.serial(`a node with ${what} refuses a caller that has proven nothing`, (t) => {
    t.regex(String(securityOf(given).rejectionReason(new Socket())), /^only for nodes: /);
  });

  test.serial(`nodes with ${what} have a link, and ask each other`, async (t) => {
    const [first, second] = await pair(t, securityOf(given), securityOf(given));
    await until(() => first.links.alive().size + second.links.alive().size === 2);
    first.links.send(second.node, [{ type: 'changes', identity: 'x', since: 7 }]);
    await until(() => received(second).length === 1);
    t.deepEqual(await first.links.whoAmI([first.node, second.node]), [first.node]);
  });

  test.serial(`a node with ${what} refuses an open one, and is refused by it`, async (t) => {
    const security = securityOf(given);
    const [open] = await pair(t, OPEN, security);
    t.regex(String(await refusalAt(open)), given.own === undefined ? /^only for nodes: / : /^TLS only/);
    const [secured] = await pair(t, securityOf(given), OPEN);
    t.regex(
      String(await refusalAt(secured)),
      given.own === undefined ? /has no secret/ : /does not speak TLS/,
    );
  });

  test.serial(`while a cluster is given ${what}, its nodes have links`, async (t) => {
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

test.serial(
  'with tokens, a cluster moves between a secret and TLS without admitting anyone else',
  async (t) => {
    const changing = () =>
      securityOf({ own, ca, secret }, { acceptsUnsecured: true, requiresPeerAuth: true });
    t.regex(String(changing().rejectionReason(new Socket())), /^only for nodes: /);
    for (const given of [{ secret }, { own, ca }, { own, ca, secret }]) {
      const [dialing] = await pair(t, changing(), securityOf(given));
      const [dialed] = await pair(t, securityOf(given), changing());
      await until(() => dialing.links.alive().size + dialed.links.alive().size === 2);
    }
    const [open] = await pair(t, OPEN, changing());
    t.regex(String(await refusalAt(open)), /^only for nodes: /);
    const [secured] = await pair(t, changing(), OPEN);
    t.regex(String(await refusalAt(secured)), /has no secret/);
  },
);

const strangers: readonly (readonly [string, Given, Given, RegExp])[] = [
  ['another secret', { secret }, { secret: 'b'.repeat(32) }, /does not have the same secret/],
  [
    'a certificate by another authority',
    { own, ca },
    { own: foreign, ca: foreignCa },
    /^TLS fails: self-signed certificate in certificate chain/,
  ],
  [
    'a certificate for another address',
    { own, ca },
    { own: elsewhere, ca },
    /^TLS fails: IP: 127\.0\.0\.2 is not in the cert's list: 10\.0\.0\.1/,
  ],
  ['a certificate that has expired', { own, ca }, { own: expired, ca }, /expired/],
];

for (const [what, given, other, reason] of strangers) {
  test.serial(`a node with ${what} has no link, and the log says why`, async (t) => {
    const [first] = await pair(t, securityOf(given), securityOf(other));
    t.regex(String(await refusalAt(first)), reason);
    t.is(first.links.alive().size, 0);
  });
}

test.serial('a node verifies its callers, too, and logs each reason once', async (t) => {
  const security = securityOf({ own, ca });
  // This one takes any certificate of nodes that it calls, and shows its own.
  const caller = securityOf({ own: foreign, ca: `${foreignCa}${ca}` });
  const [first] = await pair(t, caller, security);
  const reason = await refusalAt(first);
  t.regex(String(reason), /^only for nodes: .*SELF_SIGNED_CERT_IN_CHAIN$/);
  t.deepEqual(
    security.logged.map(({ event, fields }) => [event, fields.from, fields.reason]),
    [['caller refused', '127.0.0.1', reason]],
  );
});

test.serial('a node whose certificate has expired is told so, and what to do', async (t) => {
  const [first] = await pair(t, securityOf({ own: expired, ca }), securityOf({ own, ca }));
  t.regex(String(await refusalAt(first)), /CERT_HAS_EXPIRED$/);
  t.regex(String(first.logged.find(({ event }) => event === 'link refused')?.fields.advice), /--tls-cert/);
});

test.serial('a node without TLS is not told that the other one lacks the secret', async (t) => {
  const [first] = await pair(t, securityOf({ secret }), securityOf({ own, secret }));
  t.regex(String(await refusalAt(first)), /speaks TLS only/);
});

test.serial('what a node has sent to prove itself proves nothing when it is sent again', async (t) => {
  const security = securityOf({ secret });
  const { node, kill } = await startNode('127.0.0.1', 'called', security);
  t.teardown(kill);
  const { host, port } = nodeEndpoint(node);
  const sent: Buffer[] = [];
  const between = createServer((caller) => {
    const called = connect(port, host);
    caller.on('data', (bytes: Buffer) => sent.push(bytes)).pipe(called);
    called.pipe(caller);
  }).listen(0, host);
  await once(between, 'listening');
  t.teardown(() => between.close());
  const inquiries = createPeerClient(securityOf({ secret }));
  t.is((await inquiries.requestPeer(`${host}:${portOf(between)}`, '/peer/nonce'))?.body, 'called');

  const thief = connect(port, host);
  thief.end(Buffer.concat(sent));
  const answer = await buffer(thief);
  t.false(answer.includes('called'));
  t.is(answer.length, 1 + 32 + 32);
  t.deepEqual(
    security.logged.map(({ fields }) => fields.reason),
    ['the caller has another secret'],
  );
});

test.serial('trusting an intermediate CA does not trust its root or its siblings', async (t) => {
  for (const issuer of [root, sibling]) {
    const { key, certificate } = await identity(issuer);
    const chain = certificate + (issuer === root ? '' : issuer.certificate) + root.certificate;
    const outsider = { own: { key, certificate: chain }, ca: root.certificate + intermediate.certificate };
    const [dialing] = await pair(t, securityOf(outsider), securityOf(belowIntermediate));
    t.regex(String(await refusalAt(dialing)), /^only for nodes: /);
    const [member] = await pair(t, securityOf(belowIntermediate), securityOf(outsider));
    t.regex(String(await refusalAt(member)), /^TLS fails: /);
  }
});
