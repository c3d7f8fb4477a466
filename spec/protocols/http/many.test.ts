/** Batches, lists, sums and watches. */
import { once } from 'node:events';
import { get } from 'node:http';
import { connect } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { WATCH_POLL_INTERVAL_TICKS } from '../../../src/app/node/watches.ts';
import { MAX_CONCURRENT_LISTS } from '../../../src/base/limits.ts';
import { slotToken } from '../../../src/service/api/slot.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { plain, responding } from '../../app/node/test-service.ts';
import { runs } from '../../extent.ts';
import { START_TIME } from '../../fake-clock.ts';
import { ask, serve } from './harness.ts';

test('a batch increments many counters and returns one line per input line', async (t) => {
  const { port, service } = await serve(t);
  const body = 'apples 5\nshop%2Fred%20pears 7\r\napples 1\n{"name": "nüsse", "amount": 3}\n';
  const answer = await ask(port, 'POST', '/counters', { body });
  t.is(answer.status, 200);
  t.is(answer.text, 'apples 5\nshop%2Fred%20pears 7\napples 6\nn%C3%BCsse 3\n');
  t.is(service.calls.length, 4);
});

test('a failed line in a batch reports its error without affecting the others', async (t) => {
  const { port } = await serve(t, {
    intercept: responding(({ counter }) =>
      counter === 'a'
        ? { type: 'unavailable', reason: 'no majority' }
        : counter === 'b'
          ? { type: 'recorded' }
          : null,
    ),
  });
  const answer = await ask(port, 'POST', '/counters', { body: 'a 1\nb 1\nc 1' });
  t.is(answer.text, 'a not-counted unavailable no majority\nb recorded\nc 1\n');
});

test('a batch with an idempotency key merges the lines for each counter into one operation', async (t) => {
  const { port, service } = await serve(t);
  const headers = { 'Idempotency-Sequence': `${uuidAt(START_TIME, 1)}/1` };
  const answer = await ask(port, 'POST', '/counters', { body: 'a 1\nb 2\na 3', headers });
  t.is(answer.text, 'a 4\nb 2\n');
  t.is(service.calls.length, 2);
  for (const call of service.calls) t.regex(call, /^step [ab] .*\/1$/s);
});

test('raw and percent-encoded names in a batch refer to the same counter', async (t) => {
  const { port, service } = await serve(t);
  const body = Buffer.from('Paweł 5\nà 1\n{"name": "Paweł", "amount": 1}\nPawe%C5%82 1');
  const answer = await ask(port, 'POST', '/counters', { body });
  t.is(answer.text, 'Pawe%C5%82 5\n%C3%A0 1\nPawe%C5%82 6\nPawe%C5%82 7\n');
  t.is(service.calls[0], 'increment Paweł 5');
});

test('a keyed batch with one invalid line changes nothing', async (t) => {
  const { port, service } = await serve(t);
  const headers = { 'Idempotency-Key': uuidAt(START_TIME, 7) };
  const large = '9'.repeat(30);
  for (const body of [`a 5\nb 1${large}`, `a 5\nb ${large}\nb ${large}`]) {
    const answer = await ask(port, 'POST', '/counters', { body, headers });
    t.is(answer.status, 400);
    t.regex(answer.text, /at most 30 digits with a bound, a key or PUT; this has 31; nothing was changed/);
  }
  t.deepEqual(service.calls, []);
});

for (const [body, says] of [
  ['', /^expected 1 to 1000 lines like "apples 5"; got 0/],
  ['a 1\n'.repeat(1_001), /^expected 1 to 1000 lines like "apples 5"; got more/],
  [`a${' '.repeat(8_192)}1`, /^line 1: a line may have at most 8192 characters/],
  ['a 1\nb', /^line 2: expected a name and a number, like "apples 5"; got "b"; nothing was changed/],
  ['a 1\nb x', /^line 2: the amount must be a non-negative integer.*nothing was changed/],
  ['{"name": "a"}', /^line 1: amount is required/],
  ['{"name"', /^line 1: a line is not JSON/],
  ['%zz 1', /^line 1: in a counter's name %/],
  ['{"name": "\\ud800", "amount": 1}', /^line 1: name must be a string/],
  [Buffer.from('pâte 1', 'latin1'), /^the body is not UTF-8; expected 1 to 1000 lines.*nothing was changed/],
] as const) {
  test(`a body like ${JSON.stringify(String(body).slice(0, 12))} returns 400 and changes nothing`, async (t) => {
    const { port, service } = await serve(t);
    const { status, text } = await ask(port, 'POST', '/counters', { body });
    t.is(status, 400);
    t.regex(text, says);
    t.deepEqual(service.calls, []);
  });
}

const AS_TEXT = { headers: { Accept: 'text/plain' } };

async function stocked(t: ExecutionContext, names: readonly string[]) {
  const served = await serve(t);
  for (const name of names) served.service.run({ type: 'sum', counter: name, amount: 2n });
  return served;
}

test('counters can be listed by prefix with pagination, and summed', async (t) => {
  const names = ['shop', 'shop/a', 'shop/b', 'shop/ä', 'shop0', 'a', 'z'];
  const { port } = await stocked(t, names);
  t.is(
    (await ask(port, 'GET', '/counters?prefix=shop%2F', AS_TEXT)).text,
    'shop%2Fa 2\nshop%2Fb 2\nshop%2F%C3%A4 2\n',
  );
  const first = await ask(port, 'GET', '/counters?prefix=shop%2F&limit=2', AS_TEXT);
  t.is(first.text, 'shop%2Fa 2\nshop%2Fb 2\n');
  const [, next = ''] = /^<([^>]*)>; rel="next"$/.exec(String(first.headers.link)) ?? [];
  const second = await ask(port, 'GET', next, AS_TEXT);
  t.is(second.text, 'shop%2F%C3%A4 2\n');
  t.is(second.headers.link, undefined);
  t.is((await ask(port, 'GET', '/counters?prefix=shop%2F&sum')).text, '6');
  t.is((await ask(port, 'GET', '/counters?sum')).text, '14');
  t.is((await ask(port, 'GET', '/counters/sum?prefix=shop%2F')).text, '{"sum":"6","counters":3}');
});

test('paginating a prefix returns each matching counter once, in byte order', async (t) => {
  const name = fc.string({
    unit: fc.constantFrom('a', 'b', '/', '!', '\u0001', 'é', '\uffff', '😀'),
    minLength: 1,
    maxLength: 4,
  });
  await fc.assert(
    fc.property(
      fc.uniqueArray(name, { maxLength: 12 }),
      name,
      fc.integer({ min: 1, max: 3 }),
      async (names, prefix, limit) => {
        const { port } = await stocked(t, names);
        const listed: string[] = [];
        let next: string | undefined = `/counters?${new URLSearchParams({ prefix, limit: `${limit}` })}`;
        while (next !== undefined) {
          const { text, headers } = await ask(port, 'GET', next, AS_TEXT);
          listed.push(
            ...text
              .split('\n')
              .flatMap((line) => (line === '' ? [] : decodeURIComponent(line.split(' ')[0] ?? ''))),
          );
          next = /^<([^>]*)>/.exec(String(headers.link ?? ''))?.[1];
        }
        const expected = names.filter((one) => one.startsWith(prefix));
        t.deepEqual(
          listed,
          expected.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))),
        );
      },
    ),
    { numRuns: runs(40) },
  );
});

test('a watch sends the current value and then each change', async (t) => {
  const { port, service } = await serve(t);
  /** Returns the slot that a watch reads afterward. */
  const add = (amount: bigint) => {
    service.run({ type: 'sum', counter: 'c', amount });
    service.cluster.settle();
    for (let tick = 0; tick < WATCH_POLL_INTERVAL_TICKS; tick += 1) service.tick();
    const read = service.run({ type: 'local read', counter: 'c' });
    return read.type === 'read' && slotToken(read.slot);
  };
  const first = add(5n);
  const request = get({ port, path: '/counter/c/value', headers: { Accept: 'text/event-stream' } });
  const [response] = await once(request, 'response');
  t.is(response.headers['content-type'], 'text/event-stream');
  t.is(String((await once(response, 'data'))[0]), `id: ${first}\ndata: 5\n\n`);
  add(0n);
  const last = add(2n);
  t.is(
    String((await once(response, 'data'))[0]),
    `id: ${last}\ndata: 7\n\n`,
    'an unchanged value is not resent',
  );
  await service.announceStop();
  await once(response, 'end');
});

test('a watch pipelined behind another never starts, even after the client disconnects', async (t) => {
  let watchers = 0;
  const isOver = Promise.withResolvers<void>();
  const { port, service } = await serve(t);
  const watch = service.watch.bind(service);
  service.watch = (name, watcher) => {
    watchers += 1;
    const cancel = watch(name, watcher);
    return () => {
      cancel();
      watchers -= 1;
      isOver.resolve();
    };
  };
  const socket = connect(port, '127.0.0.1');
  socket.write('GET /counter/c HTTP/1.1\r\nHost: a\r\nAccept: text/event-stream\r\n\r\n'.repeat(100));
  await once(socket, 'data');
  // Once this round trip completes, the server has read all the pipelined requests.
  t.is((await ask(port, 'GET', '/counter/c')).status, 200);
  t.is(watchers, 1);
  socket.destroy();
  await isOver.promise;
  t.is(watchers, 0);
});

test('a watch on an unavailable node returns 503, like a read', async (t) => {
  const reason = 'this node is not configured yet';
  const { port } = await serve(t, {
    intercept: responding(() => ({ type: 'unavailable', reason })),
  });
  const answer = await ask(port, 'GET', '/counter/c', { headers: { Accept: 'text/event-stream' } });
  t.like(answer, { status: 503, text: `${reason}\n` });
  t.is(answer.headers['retry-after'], '1');
});

test('concurrent sums read one page per turn, and those beyond the limit are rejected', async (t) => {
  let round = 0;
  let immediate = setImmediate(function next() {
    round += 1;
    immediate = setImmediate(next);
  });
  t.teardown(() => clearImmediate(immediate));
  const pages: number[] = [];
  let isLast = false;
  const { port } = await serve(t, {
    list() {
      pages.push(round);
      return { type: 'page', values: [['a', plain(1n)]], records: ['a'], next: isLast ? null : 'a' };
    },
  });
  const sums = Array.from({ length: MAX_CONCURRENT_LISTS + 1 }, () => ask(port, 'GET', '/counters?sum'));
  const rejected = await Promise.race(sums);
  t.like(rejected, { status: 503 });
  t.is(rejected.headers['retry-after'], '1');
  isLast = true;
  const statuses = (await Promise.all(sums)).map(({ status }) => status);
  t.is(statuses.filter((status) => status === 200).length, MAX_CONCURRENT_LISTS);
  t.is(new Set(pages).size, pages.length);
});

test('a counter matches its own name as a prefix, for any length and final character', async (t) => {
  const { port } = await serve(t);
  for (const name of ['😀', 'a😀', 'b\ue000', 'c\0', 'd\u{10000}', 'x'.repeat(512), 'é'.repeat(255)]) {
    const sent = encodeURIComponent(name);
    await ask(port, 'POST', `/counter/${sent}`, { body: '1' });
    t.is((await ask(port, 'GET', `/counters?prefix=${sent}`, AS_TEXT)).text, `${sent} 1\n`);
  }
});

test('a misspelled bound in a JSON line is rejected rather than ignored', async (t) => {
  const { port, service } = await serve(t);
  const { status, text } = await ask(port, 'POST', '/counters', { body: '{"name":"a","amount":5,"most":1}' });
  t.is(status, 400);
  t.regex(text, /^line 1: unknown field "most"/);
  t.deepEqual(service.calls, []);
});

test('Counter-Outcome summarizes all lines of a batch', async (t) => {
  const { port } = await serve(t, {
    intercept: responding(({ counter }) =>
      counter === 'a' ? null : { type: 'unavailable', reason: 'no majority' },
    ),
  });
  const outcomes = { 'a 1\na 2': 'counted', 'b 1': 'not-counted', 'a 1\nb 1': 'unknown', a: 'not-counted' };
  for (const [body, outcome] of Object.entries(outcomes))
    t.is((await ask(port, 'POST', '/counters', { body })).headers['counter-outcome'], outcome, body);
});
