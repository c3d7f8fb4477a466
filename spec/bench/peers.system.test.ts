import { mkdtemp, readdir, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { postgresql } from '../../bench/peers/postgresql.ts';
import { durableRedis, durableValkey } from '../../bench/peers/redis.ts';
import { NOT_INSTALLED, versionOf } from '../../bench/peers/servers.ts';
import { fullTest } from '../extent.ts';
import { needing } from '../needs.ts';

const CLIENTS = 3;
const INCREMENTS = 20;
const COUNTERS = ['one', 'other'];

/** The processes whose working directory is inside `directory`, which covers all servers and their children. */
async function workingIn(directory: string): Promise<string[]> {
  const processes = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
  const cwds = await Promise.all(processes.map((pid) => readlink(`/proc/${pid}/cwd`).catch(() => '')));
  return processes.filter((_, index) => cwds[index]?.startsWith(directory));
}

const PEERS = { 'Redis 7.2': durableRedis, Valkey: durableValkey, PostgreSQL: postgresql };
const versions = await Promise.all(Object.values(PEERS).map((peer) => peer.version()));

for (const [index, [program, peer]] of Object.entries(PEERS).entries()) {
  const title = `${peer.name} applies what it acknowledges, and leaves no process behind`;
  // Run serially, because each peer starts three servers.
  const peerTest = needing({ [program]: 'version' in (versions[index] ?? {}) }, fullTest);
  peerTest(title, async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'quorate-peer-'));
    t.teardown(() => rm(directory, { recursive: true }));
    const running = await peer.start(directory);
    try {
      const clients = await Promise.all(
        Array.from({ length: CLIENTS }, (_, index) => running.connect(index)),
      );
      const expected = new Map<string, bigint>();
      await Promise.all(
        clients.map(async (client, index) => {
          for (let i = index; i < INCREMENTS; i += CLIENTS) {
            const counter = COUNTERS[i % COUNTERS.length] ?? '';
            const amount = i + 1;
            await client.add(counter, amount);
            expected.set(counter, (expected.get(counter) ?? 0n) + BigInt(amount));
          }
        }),
      );
      for (const client of clients) {
        for (const counter of COUNTERS) t.is(await client.read(counter), expected.get(counter) ?? 0n);
        t.is(await client.read('never-used'), 0n);
      }
      t.is(running.pids.length, 3);
      t.true((await workingIn(directory)).length >= 3);
      await Promise.all(clients.map((client) => client.close()));
    } finally {
      await running.stop();
    }
    t.deepEqual(await workingIn(directory), []);
  });
}

test('a program that is too old is reported differently from a missing one', async (t) => {
  const own = process.versions.node;
  t.deepEqual(await versionOf(null, '1.0', 'counters'), NOT_INSTALLED);
  t.deepEqual(await versionOf(process.execPath), { version: own });
  for (const since of ['8.9', own]) t.deepEqual(await versionOf(process.execPath, since), { version: own });
  t.deepEqual(await versionOf(process.execPath, '1000.0', 'counters'), {
    reason: `${process.execPath} is version ${own}, but 1000.0 or later is required for counters`,
  });
});
