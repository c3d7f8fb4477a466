import test, { type ExecutionContext } from 'ava';
import { Node } from '../../clients/js/src/node.ts';
import { NotCounted, Quorate, QuorateError, Unknown } from '../../clients/js/src/quorate.ts';
import { Authenticator } from '../../src/service/auth/authenticator.ts';
import { FakeClock } from '../fake-clock.ts';
import { listOf, tokensOf } from '../service/auth/access.ts';
import { until } from '../until.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf, networkClock } from './idle-clock.ts';

const RIGHTS = { shop: { read: ['shop/'], add: ['shop/'] } };

test('the client sends its token with every request', async (t) => {
  const { urls: nodes } = await FakeCluster.start(t, 2, new Authenticator(tokensOf(RIGHTS)));
  const quorate = clientOf(t, nodes, { token: 'shop' });
  t.is((await quorate.add('shop/a', 5)).value, 5n);
  t.is(await quorate.value('shop/a'), 5n);
  for await (const { value } of quorate.watch('shop/a')) {
    t.is(value, 5n);
    break;
  }
  await t.throwsAsync(quorate.add('a'), { instanceOf: NotCounted, code: 'not-allowed' });
  const anonymous = clientOf(t, nodes);
  await t.throwsAsync(anonymous.add('shop/a'), { instanceOf: NotCounted, code: 'token-needed' });
  await t.throwsAsync(anonymous.value('shop/a'), { instanceOf: QuorateError, code: 'token-needed' });
});

test('the outcome of a write is unknown if the token is revoked before the retry', async (t) => {
  const tokens = tokensOf(RIGHTS);
  const cluster = await FakeCluster.start(t, 2, new Authenticator(tokens));
  cluster.fault = () => {
    tokens.replace([]);
    return 'response lost';
  };
  const clock = networkClock(t);
  const added = new Quorate({ nodes: cluster.urls, token: 'shop' }, clock).add('shop/a');
  await until(() => cluster.received.length > 0);
  await Promise.all([
    clock.timeOutAttempts(),
    t.throwsAsync(added, { instanceOf: Unknown, message: /returned 401/ }),
  ]);
  t.is(cluster.received.length, 1);
});

/** Runs work under a hold, during which these nodes reload their token files. Returns the value then, and once that is undone. */
async function workDuringReload(
  t: ExecutionContext,
  reloaded: readonly number[],
  rights: Parameters<typeof listOf>[0],
) {
  const files = [0, 1, 2].map(() => tokensOf(RIGHTS));
  const cluster = await FakeCluster.start(
    t,
    3,
    files.map((tokens) => new Authenticator(tokens)),
  );
  const quorate = clientOf(t, cluster.urls, { token: 'shop' });
  await quorate.withHold('shop/a', 5, {}, () => {
    for (const index of reloaded) files[index]?.replace(listOf(rights));
  });
  const first = cluster.value('shop/a');
  for (const file of files) file.replace(listOf(RIGHTS));
  await quorate.flush();
  return [first, cluster.value('shop/a')];
}

for (const [code, rights] of Object.entries({
  'token-needed': {},
  'not-allowed': { shop: { read: ['shop/'] } },
}))
  test(`finished work is committed by any node that does not respond with ${code}, now or later`, async (t) => {
    for (const reloaded of [
      [0, 1],
      [0, 2],
      [1, 2],
    ])
      t.deepEqual(await workDuringReload(t, reloaded, rights), [5n, 5n]);
    t.deepEqual(await workDuringReload(t, [0, 1, 2], rights), [0n, 5n]);
  });

test('a write is known not to be applied if no connection was made or the certificate was rejected', async (t) => {
  const unreachable = { code: 'ENETUNREACH', syscall: 'connect' };
  const cases = [
    [unreachable, false],
    [{ code: 'ENETUNREACH', errors: [unreachable, unreachable] }, false],
    [{ code: 'SELF_SIGNED_CERT_IN_CHAIN' }, false],
    [{ code: 'CERT_HAS_EXPIRED' }, false],
    [{ code: 'ERR_TLS_CERT_ALTNAME_INVALID' }, false],
    [{ code: 'EHOSTUNREACH', syscall: 'read' }, true],
    [{ code: 'ECONNRESET' }, true],
  ] as const;
  for (const [cause, isSent] of cases) {
    const node = new Node(new FakeClock(), 'https://a', {}, () =>
      Promise.reject(new TypeError('fetch failed', { cause })),
    );
    const attempt = {
      node,
      timeoutMs: 1_000,
      deadline: Infinity,
    };
    t.like(
      await node.send(attempt, {
        isBatchable: false,
        prepare: () => ({ method: 'POST', path: '/', headers: {} }),
      }),
      { isSent },
      cause.code,
    );
  }
});
