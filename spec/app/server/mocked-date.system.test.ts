import { mock } from 'node:test';
import test from 'ava';
import { startNode } from '../../../src/app/node/node.ts';
import { startServer } from '../../../src/app/server/embedded.ts';
import { defaultSettings } from '../../../src/service/settings.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

const realNow = Date.now;
const offset = Date.UTC(2020, 0, 15) - realNow();
mock.method(Date, 'now', () => realNow() + offset);

test("a server follows an application's mocked Date, even to a year that no real clock shows", async (t) => {
  await using server = await startServer({});
  t.is((await server.advanceTime(0)).getUTCFullYear(), 2020);
  const response = await fetch(`${server.url}/counter/k?limit=5/month`, { method: 'POST', body: '1' });
  t.is(response.status, 200);
});

test("a node that isn't embedded takes such a date for a clock that has not been set", async (t) => {
  const warned = Promise.withResolvers<unknown>();
  const listen = { host: '127.0.0.1', port: 0 };
  const settings = { ...defaultSettings(), id: '1', data: await temporaryDirectory(t), listen };
  const node = await startNode(settings, (_, message, fields) => {
    if (message === 'no cluster time') warned.resolve(fields?.reason);
  });
  t.teardown(() => node.stop());
  await node.service.configure({ addresses: [`127.0.0.1:${node.port}`], forget: [], epoch: null });
  t.false(node.service.clockStatus().isSynchronized);
  t.regex(String(await warned.promise), /^too many clocks have not been set/);
});
