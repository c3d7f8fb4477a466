import test from 'ava';
import { ByteReader } from '../../../src/base/bytes.ts';
import { MAX_TIME_MS, MAX_WINDOW_MS } from '../../../src/base/limits.ts';
import { decodeState } from '../../../src/counter/machine.ts';
import type { Operation } from '../../../src/counter/operation.ts';
import { decodeCommand, encodeCommand } from '../../../src/counter/state/command-format.ts';
import { apply, zero } from '../../../src/counter/state/state.ts';
import { encodeState } from '../../../src/counter/state/state-format.ts';
import { numbered } from '../../consensus/codec/numbered.ts';
import { written } from '../../consensus/codec/written.ts';
import { at, keyed, opsBatch, run, sumBatch } from '../../counter/batches.ts';
import { command, serveResp } from './harness.ts';

const EDGES = [0, MAX_WINDOW_MS, MAX_TIME_MS, 2 ** 53, 2 ** 63]
  .flatMap((edge) => [BigInt(edge), BigInt(edge) / 1_000n, -BigInt(edge)])
  .flatMap((edge) => [edge - 1n, edge, edge + 1n]);
const COMMANDS = [
  ...['EXPIRE', 'PEXPIRE', 'EXPIREAT', 'PEXPIREAT', 'SET', 'DECRBY'].map((name) => `${name} a`),
  ...['EX', 'PX', 'EXAT', 'PXAT'].flatMap((unit) => [`SET a 1 ${unit}`, `INCREX a ${unit}`]),
  ...['BYINT', 'LBOUND', 'UBOUND'].map((option) => `INCREX a SATURATE ${option}`),
];
/** `N` stands for the extreme argument. */
const THROTTLES = ['N 1 1', '1 N 1', '1 1 N', '1 1 1 N', 'N 1 315360000 N', 'N N N N'].map(
  (args) => `CL.THROTTLE a ${args}`,
);

test('peers and the store can decode the operations and states that extreme arguments produce', async (t) => {
  const operations: Operation[] = [];
  const { client } = await serveResp(t, {
    intercept({ request, proceed }) {
      if (request.type === 'operations') operations.push(...(request.operations as Operation[]));
      proceed();
    },
  });
  const lines = COMMANDS.flatMap((line) => EDGES.map((edge) => `${line} ${edge}`));
  for (const line of THROTTLES) for (const edge of EDGES) lines.push(line.replaceAll(' N', ` ${edge}`));
  client.write([...lines, 'PING'].map(command).join(''));
  await client.received('+PONG');
  const now = 1_798_000_000_000;
  const nodes = numbered(['a']);
  const existing = apply(zero, sumBatch('a', 1, 1n), at(now));
  for (const operation of operations) {
    const batch = { ...opsBatch('a', 1, keyed(operation, 'key'), operation), time: now };
    const { state } = run(existing, now, keyed(operation, 'key'), operation);
    t.notThrows(() => {
      decodeCommand(new ByteReader(written((to) => encodeCommand(to, batch, nodes))), nodes);
      decodeState(encodeState(state));
    });
  }
});

test('a TTL of more than ten years is not shortened', async (t) => {
  const { client } = await serveResp(t);
  const century = 3_153_600_000;
  const writes = ['SET a 1 EX N', 'SETEX a N 1', 'EXPIRE a N', 'GETEX a EX N', 'INCREX a EX N'];
  const lines = writes.flatMap((line) => ['SET a 1', line.replace(/\bN\b/, `${century}`), 'TTL a']);
  client.write([...lines, 'PING'].map(command).join(''));
  t.is((await client.received('+PONG')).split(`:${century}\r\n`).length - 1, writes.length);
});
