import { once } from 'node:events';
import { connect } from 'node:tls';
import test from 'ava';
import { UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { rawClient } from '../../base/net/raw-client.ts';
import { authority, identity, securityOf } from '../../base/security/credentials.ts';
import { command, replies, serveResp } from './harness.ts';

test('the Redis port serves TLS clients, and sends an error to plaintext clients', async (t) => {
  const { port, client } = await serveResp(t, {}, UNLIMITED, securityOf({ own: await identity() }));
  client.write(command('INCR a'));
  t.is(await client.closed(), '-ERR this port requires TLS\r\n');

  const socket = connect({ port, host: '127.0.0.1', ca: authority.certificate });
  await once(socket, 'secureConnect');
  const secured = rawClient(t, socket);
  secured.write(command('INCR a').repeat(3) + command('GET a'));
  t.is(replies(await secured.received('$1\r\n3\r\n')), ':1 :2 :3 $1 3');
});
