import test from 'ava';
import { parseOrigins } from '../../../src/service/settings.ts';
import { ask, serve } from './harness.ts';

const SHOP = 'https://shop.example';
const ALLOWED = 'access-control-allow-origin';

test('a page from an allowed origin may send keys and tokens, and read responses and errors', async (t) => {
  const { port } = await serve(t, { origins: [SHOP] });
  const headers = { Origin: SHOP };
  const asked = await ask(port, 'OPTIONS', '/counter/a?max=1', { headers });
  t.like(asked, { status: 204, headers: { [ALLOWED]: SHOP } });
  t.is(
    asked.headers['access-control-allow-headers'],
    'Authorization, Content-Type, Idempotency-Key, Idempotency-Sequence, Idempotency-TTL',
  );
  t.is(asked.headers['access-control-allow-methods'], 'GET, POST, PUT, DELETE');
  for (const body of ['1', '1', 'x']) {
    const answer = await ask(port, 'POST', '/counter/a?max=1', { body, headers });
    t.like(answer.headers, { [ALLOWED]: SHOP, 'access-control-expose-headers': '*' });
  }
});

test('other origins and non-counter paths get no CORS headers', async (t) => {
  const { port } = await serve(t, { origins: [SHOP] });
  for (const [path, Origin] of Object.entries({ '/counter/a': `${SHOP}.evil`, '/config': SHOP }))
    t.is((await ask(port, 'GET', path, { headers: { Origin } })).headers[ALLOWED], undefined);
});

test('allowed origins must be written the way browsers send them', (t) => {
  t.deepEqual(parseOrigins(`${SHOP},http://localhost:3000`), [SHOP, 'http://localhost:3000']);
  for (const text of ['', '*', 'null', 'shop.example', `${SHOP}/cart`]) t.throws(() => parseOrigins(text));
});
