import test from 'ava';
import { ask, serve } from './harness.ts';

test('/docs loads only files that the node serves itself, under a strict Content-Security-Policy', async (t) => {
  const { port, errors } = await serve(t);
  const page = await ask(port, 'GET', '/docs');
  t.is(page.headers['content-type'], 'text/html; charset=utf-8');
  t.regex(`${page.headers['content-security-policy']}`, /^default-src 'none'; /);
  t.notRegex(`${page.headers['content-security-policy']}`, /unsafe|http|\*/);
  const paths = [...page.text.matchAll(/(?:src|href)="(?!data:)(.*?)"/g)].map(([, path = '']) => path);
  t.is(paths.length, 3);
  for (const path of paths) {
    const { status, headers, text } = await ask(port, 'GET', path);
    const isStyle = path.endsWith('.css');
    t.is(status, 200, path);
    t.is(headers['content-type'], `text/${isStyle ? 'css' : 'javascript'}; charset=utf-8`);
    t.true(text.includes(isStyle ? '.swagger-ui' : 'SwaggerUIBundle'), path);
  }
  t.is((await ask(port, 'GET', '/docs/none.js')).status, 404);
  t.deepEqual(errors, []);
});

test('"Try it out" starts without optional parameters, such as an idempotency key or an expiry', async (t) => {
  const { port } = await serve(t);
  const [, url = ''] = /url: '(.*?)'/.exec((await ask(port, 'GET', '/docs/start.js')).text) ?? [];
  const prefilled = new Set<string>();
  const { paths } = JSON.parse((await ask(port, 'GET', url)).text, (_key, value) => {
    if (value?.in !== undefined && ('example' in value || 'default' in value.schema))
      prefilled.add(value.name);
    return value;
  });
  t.deepEqual([...prefilled].sort(), ['Quorate-Limit', 'id', 'name']);
  const max = paths['/counter/{name}'].post.parameters.find(({ name }: { name: string }) => name === 'max');
  t.regex(max.description, / Example: `300`\.$/);
});
