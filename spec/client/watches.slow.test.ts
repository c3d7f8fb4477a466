/** Watches of slow consumers, and at nodes that hang or are full. */
import type { ExecutionContext } from 'ava';
import { MAX_CONNECTING_WATCHES, TIMEOUT_MS, WATCH_IDLE_TIMEOUT_MS } from '../../clients/js/src/limits.ts';
import type { Quorate } from '../../clients/js/src/quorate.ts';
import { counted, failed, hostOf, problem, type Responder, type Sent, silent } from './scripted.ts';
import { later, now, pass, scripted, sleep, test } from './timeline.ts';

/** A counter whose event streams start with its value, and get each change as a chunk of its own. */
function watchedCounter() {
  const streams = new Set<ReadableStreamDefaultController>();
  let value = 1;
  const event = () => Buffer.from(`id: ${value}\ndata: ${value}\n\n`);
  const respond: Responder = ({ signal }) => {
    const start = (stream: ReadableStreamDefaultController) => {
      streams.add(stream);
      stream.enqueue(event());
      signal?.addEventListener('abort', () => streams.delete(stream) && stream.error(signal.reason));
    };
    return new Response(new ReadableStream({ start }), { headers: { 'Content-Type': 'text/event-stream' } });
  };
  const increment = () => {
    value += 1;
    for (const stream of streams) stream.enqueue(event());
  };
  return { respond, increment, streams };
}

function watchOf(t: ExecutionContext, quorate: Quorate, name = 'seats') {
  const controller = new AbortController();
  t.teardown(() => controller.abort());
  const states = quorate.watch(name, { signal: controller.signal });
  return async () => (await states.next()).value?.value;
}

test('a slow consumer of a watch gets the latest value, even after a long pause', async (t) => {
  const { respond, increment, streams } = watchedCounter();
  const { quorate, sent } = scripted(respond);
  const next = watchOf(t, quorate);
  t.is(await later(next()), 1n);
  for (let count = 0; count < 3; count += 1) increment();
  await later(sleep(1));
  t.is(await later(next()), 4n);
  for (let half = 0; half < 2; half += 1) {
    increment();
    await later(sleep(1));
    pass(WATCH_IDLE_TIMEOUT_MS / 2);
  }
  t.is(streams.size, 0, 'an abandoned watch closes its connection');
  increment();
  t.is(await later(next()), 7n);
  t.is(new Set(sent.map(hostOf)).size, 1, 'the node is not to blame');
});

test('a watch leaves a node that hangs, even without time for a second attempt', async (t) => {
  const { respond, increment, streams } = watchedCounter();
  let hung = '';
  const { quorate, sent } = scripted((one) => (hostOf(one) === hung ? silent : respond)(one), {
    timeout: 500,
  });
  const next = watchOf(t, quorate);
  await later(next());
  hung = hostOf(sent[0] as Sent);
  const value = next();
  await later(sleep(1));
  pass(WATCH_IDLE_TIMEOUT_MS);
  t.is(streams.size, 0);
  increment();
  t.is(await later(value), 2n);
});

test('watches connect a few at a time, and wait for as long as others succeed', async (t) => {
  const { respond } = watchedCounter();
  let peak = 0;
  const slow: Responder = (one) => {
    peak = Math.max(peak, open.size);
    return sleep(300).then(() => respond(one));
  };
  const { quorate, sent, open } = scripted(slow, { timeout: 1_000 });
  const values = Array.from({ length: 5 * MAX_CONNECTING_WATCHES }, (_, at) =>
    watchOf(t, quorate, `c${at}`)(),
  );
  await later(Promise.all(values));
  t.deepEqual([peak, sent.length], [MAX_CONNECTING_WATCHES, values.length]);
});

test('watches that are stuck at a hung node do not use up the time of those behind them', async (t) => {
  const { respond } = watchedCounter();
  const { quorate } = scripted((one) => (hostOf(one) === 'a' ? silent : respond)(one), { timeout: 500 });
  const values = Array.from({ length: 6 * MAX_CONNECTING_WATCHES }, (_, at) =>
    watchOf(t, quorate, `c${at}`)(),
  );
  const results = await later(Promise.allSettled(values));
  t.is(results.filter(({ status }) => status === 'rejected').length, MAX_CONNECTING_WATCHES);
});

test('a busy event loop does not make a watch give up on its node', async (t) => {
  const { respond } = watchedCounter();
  const { promise, resolve } = Promise.withResolvers<void>();
  const { quorate, sent } = scripted((one) => promise.then(() => respond(one)));
  const value = watchOf(t, quorate)();
  await later(sleep(1));
  pass(1_000);
  resolve();
  t.deepEqual([await later(value), sent.length], [1n, 1]);
});

const atWatchLimit = problem(503, 'unavailable', 'not-counted', { detail: 'too many watchers' });

test('queued watches can be aborted, and fail in time with the reason of a node that responds', async (t) => {
  const { quorate } = scripted((one) => (hostOf(one) === 'a' ? atWatchLimit : failed('ECONNREFUSED'))(one));
  const from = now();
  const failures = Array.from({ length: 3 * MAX_CONNECTING_WATCHES }, (_, at) =>
    t.throwsAsync(watchOf(t, quorate, `c${at}`), { code: 'no-response', message: /too many watchers/ }),
  );
  const controller = new AbortController();
  const aborted = quorate.watch('seats', { signal: controller.signal }).next();
  await later(sleep(1));
  controller.abort();
  t.deepEqual([(await later(aborted)).done, now() - from], [true, 1]);
  await later(Promise.all(failures));
  t.true(now() - from <= TIMEOUT_MS, `${now() - from}`);
});

test('a node at its limit of watches keeps getting other calls', async (t) => {
  const responses = [atWatchLimit, watchedCounter().respond];
  const { quorate, sent } = scripted((one) => (responses.shift() ?? counted)(one));
  await later(watchOf(t, quorate)());
  await later(quorate.add('seats'));
  const [full, , written] = sent.map(hostOf);
  t.is(written, full);
});

test('aborting a watch does not count as a failure of its node', async (t) => {
  const { quorate, sent } = scripted((one) => (one.method === 'GET' ? silent : counted)(one));
  const controller = new AbortController();
  const next = quorate.watch('seats', { signal: controller.signal }).next();
  await later(sleep(1));
  controller.abort();
  await later(next);
  await later(quorate.add('seats'));
  t.deepEqual([sent.length, new Set(sent.map(hostOf)).size], [2, 1]);
});
