/** How a node without a majority makes Redis clients fail over. */

import test from 'ava';
import { isolated } from '../../src/api/reasons.ts';
import { delayedWrites, responding } from '../node/test-service.ts';
import { command, replies, serveResp } from './harness.ts';

const reason = 'no majority';
const isolation = () => ({ reason, isLasting: true });

test('commands get CLUSTERDOWN, except local reads and a transaction that may have partly run', async (t) => {
  const { client } = await serveResp(t, {
    isolation,
    intercept: responding(({ request, counter }) => {
      if (request.type !== 'operations') return null;
      return counter === 'a' ? isolated(reason) : { type: 'unknown', reason: 'late' };
    }),
    list: () => isolated(reason),
  });
  const rejected = ['INCR a', 'GET a', 'CLUSTER SLOTS', 'CLUSTER SHARDS', 'CLUSTER NODES'];
  const lines = [
    ...rejected,
    'SCAN 0',
    'DBSIZE',
    'MULTI',
    'INCR a',
    'INCR b',
    'EXEC',
    'READONLY',
    'GET a',
    'QUIT',
  ];
  client.write(lines.map(command).join(''));
  const [down, other] = [`-CLUSTERDOWN ${reason} `, `-NOREPLICAS ${reason} `];
  const unknown = '-ERR late; the write may be applied once or not at all ';
  t.is(
    replies(await client.closed()),
    `${down.repeat(rejected.length)}${other.repeat(2)}+OK +QUEUED +QUEUED *2 ${other}${unknown}+OK $-1 +OK`,
  );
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
