/** The previous release can't open a migrated data directory, so a start that fails on its settings must not migrate it. */
import { once } from 'node:events';
import { readdir, readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { startNode } from '../../src/node/node.ts';
import { explain } from '../../src/observe/explain.ts';
import { defaultSettings, type Settings } from '../../src/settings.ts';
import { openLmdbStore } from '../../src/store/lmdb-store.ts';
import { FORMAT, MANIFEST_FILE, sqlite } from '../../src/store/manifest.ts';
import { freePorts } from '../cluster/processes.ts';
import { temporaryDirectory } from '../store/temporary.ts';

const at = (port: number) => ({ host: '127.0.0.1', port });

async function occupied(t: ExecutionContext) {
  const server = createServer().listen(at(0));
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return at((server.address() as AddressInfo).port);
}

const FAILURES: Record<string, readonly [RegExp, (t: ExecutionContext) => Promise<Partial<Settings>>]> = {
  'an HTTP port in use': [/cannot listen on .*EADDRINUSE/, async (t) => ({ listen: await occupied(t) })],
  'a Redis port in use': [/for the Redis protocol .*EADDRINUSE/, async (t) => ({ redis: await occupied(t) })],
  'a gRPC port in use': [/for gRPC .*EADDRINUSE/, async (t) => ({ grpc: await occupied(t) })],
  'one port for two protocols': [
    /EADDRINUSE/,
    async () => {
      const [port = 0] = await freePorts(1);
      return { listen: at(port), redis: at(port) };
    },
  ],
  'a trace file that cannot be opened': [/EISDIR/, async (t) => ({ trace: await temporaryDirectory(t) })],
};

for (const [cause, [message, settingsOf]] of Object.entries(FAILURES)) {
  test.serial(`a start that fails because of ${cause} leaves a directory of 1.1 unchanged`, async (t) => {
    const data = await temporaryDirectory(t);
    const directory = join(data, '1');
    await (await openLmdbStore({ directory, durability: 'process' })).close();
    const pragma = (text: string) => {
      const manifest = new (sqlite().DatabaseSync)(join(directory, MANIFEST_FILE));
      const row = manifest.prepare(`PRAGMA ${text}`).get();
      manifest.close();
      return row?.user_version;
    };
    pragma('user_version = 15');
    const read = async () =>
      Buffer.concat(
        await Promise.all((await readdir(directory)).map((one) => readFile(join(directory, one)))),
      );
    const before = await read();

    const settings = { ...defaultSettings(), id: '1', data, listen: at(0) };
    const error = await t.throwsAsync(startNode({ ...settings, ...(await settingsOf(t)) }, () => {}));
    t.regex(explain(error), message);
    t.is(pragma('user_version'), 15);
    t.true(before.equals(await read()));

    await (await startNode(settings, () => {})).stop();
    t.is(pragma('user_version'), FORMAT);
  });
}
