import { execFile } from 'node:child_process';
import { mock } from 'node:test';
import { promisify } from 'node:util';
import { runInNewContext } from 'node:vm';
import test from 'ava';

// The client reads this when it loads.
Object.defineProperty(globalThis, 'navigator', { value: { userAgent: 'Mozilla/5.0' } });
const { instantOf } = await import('../../clients/js/src/arguments.ts');
const { SYSTEM_CLOCK } = await import('../../clients/js/src/clock.ts');
const { isBeforeSending } = await import('../../clients/js/src/runtime.ts');
const { counted, scripted } = await import('./scripted.ts');

test('in a browser, which resends requests by itself, every write has a key', async (t) => {
  const { quorate, sent } = scripted(counted);
  await quorate.add('a', 1, { key: null });
  t.is(sent[0]?.number, 1);
});

test('dates and errors from another realm are recognized', (t) => {
  t.is(instantOf('until', runInNewContext('new Date(0)')), '1970-01-01T00:00:00.000Z');
  const error = runInNewContext("new TypeError('failed', { cause: { code: 'ECONNREFUSED' } })");
  t.true(isBeforeSending(error));
});

test("a counter's name in an error message can't make a request look unsent", (t) => {
  const message =
    'error sending request for url (http://a/counter/SELF_SIGNED_CERT): client error (SendRequest)';
  t.false(isBeforeSending(new TypeError(message)));
});

test("the client follows an application's mocks of the timers, even if they leave intervals real", (t) => {
  const timers = () => process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length;
  const before = timers();
  mock.timers.enable({ apis: ['setTimeout', 'Date'], now: 0 });
  t.teardown(() => mock.timers.reset());
  const times: number[] = [];
  SYSTEM_CLOCK.setTimeout(() => times.push(SYSTEM_CLOCK.wall()), 50);
  mock.timers.tick(50);
  SYSTEM_CLOCK.clear(SYSTEM_CLOCK.setInterval(() => {}, 50));
  t.deepEqual([times, timers()], [[50], before]);
});

// In Next.js 16.5.3, that runtime has no `navigator`, and the functions of its `process` throw.
test("a client can be created in Next.js's edge runtime", async (t) => {
  const program = `
    const url = ${JSON.stringify(import.meta.resolve('../../clients/js/src/quorate.ts'))};
    delete globalThis.navigator;
    globalThis.EdgeRuntime = 'edge-runtime';
    process.getBuiltinModule = () => process.exit(3);
    const { Quorate } = await import(url);
    new Quorate({ nodes: ['http://a'] });`;
  await t.notThrowsAsync(promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]));
});
