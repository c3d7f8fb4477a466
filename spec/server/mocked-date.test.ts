import { mock } from 'node:test';
import test from 'ava';
import { startServer } from '../../src/server/embedded.ts';

const realNow = Date.now;
const offset = Date.UTC(2020, 0, 15) - realNow();
mock.method(Date, 'now', () => realNow() + offset);

test("a server follows an application's mocked Date, even to a year that no real clock shows", async (t) => {
  await using server = await startServer({});
  t.is((await server.advanceTime(0)).getUTCFullYear(), 2020);
  const response = await fetch(`${server.url}/counter/k?limit=5/month`, { method: 'POST', body: '1' });
  t.is(response.status, 200);
});
