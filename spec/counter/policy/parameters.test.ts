import test from 'ava';
import { ask, serve } from '../../protocols/http/harness.ts';

test('warn and unlimited work without a policy, in a query and in JSON', async (t) => {
  const { port } = await serve(t);
  const headers = { 'Content-Type': 'application/json' };
  for (const [path, request] of [
    ['a?limit=10/month&warn=80%', { body: '8' }],
    ['b?warn=80%&limit=10/month', { body: '8' }],
    ['c?warn=80%25&warn=90&limit=10/month&limit=unlimited/day', { body: '8' }],
    ['d', { headers, body: '{"amount": 8, "limit": "10/month", "warn": ["80%", 90]}' }],
  ] as const) {
    const reply = await ask(port, 'POST', `/counter/${path}`, request);
    t.like(reply, { status: 200, headers: { 'counter-threshold': '"month";percent=80' } }, path);
  }
});

test('history or an invalid warn gets a 400 that changes nothing', async (t) => {
  const { port, service } = await serve(t);
  for (const [query, message] of [
    ['limit=1/day&history=1', /unknown query parameter "history"/],
    ['rate=1/1s&warn=80%', /warn requires a limit/],
    ['limit=1/day&warn=0.8', /whole percentage/],
    ['limit=1/day&warn=80&warn=80%', /must be different/],
  ] as const) {
    const reply = await ask(port, 'POST', `/counter/a?${query}`, { body: '1' });
    t.like(reply, { status: 400, headers: { 'counter-outcome': 'not-counted' } }, query);
    t.regex(reply.text, message);
  }
  t.is(service.calls.length, 0);
});
