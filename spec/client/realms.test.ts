import { runInNewContext } from 'node:vm';
import test from 'ava';

// The client reads this when it loads.
Object.defineProperty(globalThis, 'navigator', { value: { userAgent: 'Mozilla/5.0' } });
const { CommitFailed } = await import('../../client/src/quorate.ts');
const { instantOf } = await import('../../client/src/arguments.ts');
const { isBeforeSending } = await import('../../client/src/runtime.ts');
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
  t.is(new CommitFailed(error, undefined, [], error).toJSON().thrown, 'TypeError: failed');
});

test("a counter's name in an error message can't make a request look unsent", (t) => {
  const message =
    'error sending request for url (http://a/counter/SELF_SIGNED_CERT): client error (SendRequest)';
  t.false(isBeforeSending(new TypeError(message)));
});
