import test, { type ExecutionContext } from 'ava';
import { connectionFromEnvironment } from '../../clients/js/src/environment.ts';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { FakeClock } from '../fake-clock.ts';

function setVariables(t: ExecutionContext, variables: Readonly<Record<string, string>>): void {
  const set = (name: string, value: string | undefined) => {
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  };
  for (const name of ['NODE', 'URL', 'NODES', 'TOKEN', 'TLS_CA'].map((suffix) => `QUORATE_${suffix}`)) {
    const before = process.env[name];
    t.teardown(() => set(name, before));
    set(name, variables[name]);
  }
}

test('QUORATE_NODES has the same forms as for the command', (t) => {
  setVariables(t, { QUORATE_NODES: 'db1, db2:7778,::1,[::1]:80,https://db3\r' });
  t.deepEqual(connectionFromEnvironment().nodes, [
    'http://db1:7777',
    'http://db2:7778',
    'http://[::1]:7777',
    'http://[::1]:80',
    'https://db3',
  ]);
  setVariables(t, { QUORATE_NODES: 'db1', QUORATE_TLS_CA: 'ca.pem' });
  t.deepEqual(connectionFromEnvironment().nodes, ['https://db1:7777']);
});

test('only a client without nodes uses the nodes and the token in the environment', async (t) => {
  setVariables(t, { QUORATE_NODES: 'db1', QUORATE_TOKEN: 'quorate_a' });
  const requests: unknown[] = [];
  const fetcher: typeof fetch = async (url, init) => {
    requests.push([new URL(String(url)).host, new Headers(init?.headers).get('authorization')]);
    return new Response('5', { status: 403 });
  };
  await t.throwsAsync(new Quorate({ fetch: fetcher }, new FakeClock()).value('a'));
  await t.throwsAsync(new Quorate({ fetch: fetcher, nodes: ['http://other'] }, new FakeClock()).value('a'));
  t.deepEqual(requests, [
    ['db1:7777', 'Bearer quorate_a'],
    ['other', null],
  ]);
});

test('QUORATE_NODE and QUORATE_URL are refused with the right name', (t) => {
  for (const name of ['QUORATE_URL', 'QUORATE_NODE']) {
    setVariables(t, { [name]: 'db1' });
    t.throws(() => new Quorate(), { message: `${name} is not a setting. Rename it to QUORATE_NODES` });
  }
});
