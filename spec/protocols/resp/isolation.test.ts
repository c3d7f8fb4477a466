/** How a node without a majority makes Redis clients fail over. */

import test from 'ava';
import { isolated } from '../../../src/service/api/reasons.ts';
import { delayedWrites, responding } from '../../app/node/test-service.ts';
import { command, replies, serveResp } from './harness.ts';

const reason = 'no majority';
const isolation = () => ({ reason, isLasting: true });
const [DOWN, OTHER] = [`-CLUSTERDOWN ${reason}`, `-NOREPLICAS ${reason}`];
const UNKNOWN = '-ERR late; the write may be applied once or not at all';

test('commands get CLUSTERDOWN, except local reads', async (t) => {
  const { client } = await serveResp(t, {
    isolation,
    intercept: responding(({ request }) => (request.type === 'operations' ? isolated(reason) : null)),
    list: () => isolated(reason),
  });
  const rejected = ['INCR a', 'GET a', 'CLUSTER SLOTS', 'CLUSTER SHARDS', 'CLUSTER NODES'];
  const lines = [...rejected, 'SCAN 0', 'DBSIZE', 'READONLY', 'GET a', 'QUIT'];
  client.write(lines.map(command).join(''));
  t.is(replies(await client.closed()), `${`${DOWN} `.repeat(rejected.length)}${OTHER} ${OTHER} +OK $-1 +OK`);
});

for (const [queued, expected] of [
  [['INCR down', 'PTTL down'], DOWN],
  [['INCR down', 'PING', 'DBSIZE'], DOWN],
  [['INCR down', 'INCR late'], UNKNOWN],
  [['DEL down late', 'PING'], UNKNOWN],
  [['INCR down', 'INCR up', 'INCR late'], `*3 ${OTHER} :1 ${UNKNOWN}`],
  [['INCR down', 'INCR up', 'PING'], `*3 ${OTHER} :1 +PONG`],
] as const)
  test(`EXEC fails only if no key succeeded, and with CLUSTERDOWN only if none may have: ${queued}`, async (t) => {
    const { client } = await serveResp(t, {
      intercept: responding(({ counter }) => {
        if (counter === 'up') return null;
        return counter === 'down' ? isolated(reason) : { type: 'unknown', reason: 'late' };
      }),
    });
    client.write(['MULTI', ...queued, 'EXEC', 'QUIT'].map(command).join(''));
    t.is(replies(await client.closed()), `+OK ${'+QUEUED '.repeat(queued.length)}${expected} +OK`);
  });

test('a connection is closed after its outstanding replies, and later commands do not run', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  let isLasting = false;
  const { client, server, service } = await serveResp(t, {
    isolation: () => ({ reason, isLasting }),
    intercept,
  });
  const dismissTwice = () => {
    server.dismiss();
    server.dismiss();
  };
  dismissTwice();
  client.write(command('INCR a'));
  await arrived(1);
  isLasting = true;
  dismissTwice();
  client.write(command('INCR b'));
  release();
  t.is(replies(await client.closed()), ':1');
  t.is(service.calls.length, 1);
});

test('handshakes and health checks fail and close the connection, except on an unconfigured node', async (t) => {
  const { connect } = await serveResp(t, { isolation });
  for (const line of ['HELLO 3', 'PING', 'CLIENT SETINFO LIB-VER 1']) {
    const client = await connect();
    client.write(command(line) + command('INCR a'));
    t.is(replies(await client.closed()), `-CLUSTERDOWN ${reason}`, line);
  }
  const { client } = await serveResp(t, { isolation, self: null });
  client.write(command('PING'));
  t.is(await client.received('\r\n'), '+PONG\r\n');
});
