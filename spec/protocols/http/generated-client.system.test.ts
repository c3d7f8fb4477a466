/** Generates a client from /openapi.json with openapi-typescript, checks a program against its types, and runs it. */
import { execFile } from 'node:child_process';
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { registerHooks } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { ask, serve } from './harness.ts';

// openapi-typescript needs the compiler API, which TypeScript 7 lacks. ts-morph ships an earlier compiler, and unlike a
// second `typescript` package, it has no `tsc` command that could replace ours.
registerHooks({
  resolve: (name, context, next) =>
    next(name === 'typescript' ? '@ts-morph/common/dist/typescript.js' : name, context),
});
const { default: generate, astToString } = await import('openapi-typescript');

const directoryOf = (name: string) => dirname(fileURLToPath(import.meta.resolve(`${name}/package.json`)));
const node = async (cwd: string, ...args: string[]) =>
  (await promisify(execFile)(process.execPath, args, { cwd })).stdout;

/** The client has only its default settings, so it sends no Accept header. */
const PROGRAM = `
import createClient from 'openapi-fetch';
import type { paths } from './schema.ts';

const client = createClient<paths>({ baseUrl: 'http://127.0.0.1:7777' });
const params = { path: { name: 'shop/apples' } };
const hold = { path: { ...params.path, id: 'cart 7' } };

const added = await client.POST('/counter/{name}', { params, body: { amount: 5 } });
console.log(added.data?.value);
const rejected = await client.POST('/counter/{name}', { params, body: { amount: '5', max: 9, limit: '9/day' } });
console.log(rejected.error?.code);
const list = await client.GET('/counters', { params: { query: { prefix: 'shop/' } } });
console.log(list.data?.counters.map(({ name, value }) => name + '=' + value).join());

const held = await client.PUT('/counter/{name}/holds/{id}', { params: hold, body: { amount: 4, max: 9, ttl: '5m' } });
console.log(held.data?.held);
console.log((await client.POST('/counter/{name}/holds/{id}/extend', { params: hold, body: {} })).data?.status);
console.log((await client.POST('/counter/{name}/holds/{id}/commit', { params: hold, body: {} })).data?.value);
console.log((await client.GET('/counter/{name}/holds/{id}', { params: hold })).data?.status);

const counters = [{ name: 'a', amount: '9007199254740993' }, { name: 'b', amount: 2, max: 1 }];
const batch = await client.POST('/counters', { body: { counters } });
console.log(batch.data?.counters.map(({ outcome, value }) => outcome + ' ' + value).join());
console.log((await client.POST('/counters', { body: { all: true, counters } })).error?.name);
console.log((await client.GET('/counters/sum')).data?.sum);
console.log((await client.PUT('/counter/{name}', { params, body: { value: 1, ifeq: 9 } })).data?.value);

// @ts-expect-error: the types catch a missing amount.
console.log((await client.POST('/counter/{name}', { params, body: { max: 9 } })).error?.status);
`;

const OUTPUT = `5
out-of-bounds
shop/apples=5
4
held
9
committed
counted 9007199254740993,refused 0
b
9007199254741002
1
400
`;

test('a generated client and the example in the reference compile and work', async (t) => {
  const { port } = await serve(t);
  const directory = await temporaryDirectory(t);
  const reference = await readFile(new URL('../../../docs/reference/http.md', import.meta.url), 'utf8');
  const [, example = ''] = /^```ts\n(import createClient.*?)^```/ms.exec(reference) ?? [];
  const compilerOptions = { strict: true, noEmit: true, module: 'nodenext', skipLibCheck: true };
  const files = {
    'package.json': '{"type": "module"}',
    'tsconfig.json': JSON.stringify({ compilerOptions }),
    'schema.ts': astToString(await generate((await ask(port, 'GET', '/openapi.json')).text)),
    'program.ts': PROGRAM.replace('7777', `${port}`),
    'example.ts': example.replace('7777', `${port}`),
  };
  for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text);
  await mkdir(join(directory, 'node_modules'));
  await symlink(directoryOf('openapi-fetch'), join(directory, 'node_modules/openapi-fetch'));

  t.is(await node(directory, join(directoryOf('typescript'), 'bin/tsc')).catch(({ stdout }) => stdout), '');
  t.is(await node(directory, 'program.ts'), OUTPUT);
  t.is(await node(directory, 'example.ts'), '5\n');
});
