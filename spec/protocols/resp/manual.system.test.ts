/** Runs the example sessions in docs/connect/redis.md. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { connectRaw } from '../../base/net/raw-client.ts';
import { command, serveResp } from './harness.ts';

const text = readFileSync(new URL('../../../docs/connect/redis.md', import.meta.url), 'utf8');
const sessions = [...text.matchAll(/```redis\n(.*?)```/gs)].map(([, session = '']) => session);

const EXAMPLE_UUID = '0198f3a0-7c5e-7d3b-9a51-3f6f2c1b8e4d';

/** Returns what redis-cli prints for the reply at offset `at`, and the offset of the next reply. */
function printed(reply: string, at: number): readonly [string, number] {
  const end = reply.indexOf('\r\n', at) + 2;
  const value = reply.slice(at + 1, end - 2);
  if (reply[at] === ':') return [`(integer) ${value}`, end];
  if (reply[at] === '-') return [`(error) ${value}`, end];
  if (reply[at] === '+') return [value, end];
  if (value === '-1') return ['(nil)', end];
  const length = Number(value);
  if (reply[at] === '$') return [`"${reply.slice(end, end + length)}"`, end + length + 2];
  const lines: string[] = [];
  let next = end;
  while (lines.length < length) {
    const [line, after] = printed(reply, next);
    lines.push(`${lines.length + 1}) ${line}`);
    next = after;
  }
  return [lines.join('\n'), next];
}

test('every example command in the Redis guide gets the reply shown there', async (t) => {
  t.true(sessions.length >= 3);
  const { client } = await serveResp(t);
  const uuid = uuidAt(Date.now(), 1);
  let seen = 0;
  for (const session of sessions) {
    for (const part of session.split(/^> /m).slice(1)) {
      const [line = '', ...answer] = part.trimEnd().split('\n');
      // Inline commands are quoted as in redis-cli. A sequence is rejected an hour after its UUID was created.
      client.write(`${line.replace(EXAMPLE_UUID, uuid)}\r\n`);
      const isComplete = (all: string) => all.length > seen && printed(all, seen)[1] === all.length;
      const replies = await client.received(isComplete);
      t.is(printed(replies, seen)[0], answer.join('\n'), line);
      seen = replies.length;
    }
  }
});

test('a real node lists its own address in CLUSTER SLOTS', async (t) => {
  const cluster = await ProcessCluster.start(1, (port) => ['--redis', `127.0.0.2:${port}`]);
  t.teardown(() => cluster.dispose());
  const { port } = new URL(cluster.nodes[0]?.url ?? '');
  const client = await connectRaw(t, Number(port), '127.0.0.2');
  client.write(command('CLUSTER SLOTS') + command('QUIT'));
  t.regex(await client.closed(), new RegExp(`:16383\r\n.*127\\.0\\.0\\.2\r\n:${port}\r\n`, 's'));
});
