/** The files that `quorate load` reads, as people save them. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { fileSource } from '../../../src/app/cli/load/file.ts';
import { Spool } from '../../../src/app/cli/load/spool.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

async function read(
  t: ExecutionContext,
  content: string | Buffer,
  { thousands = undefined as string | undefined, sums = true } = {},
) {
  const path = join(await temporaryDirectory(t), 'rows');
  await writeFile(path, content);
  const spool = new Spool();
  t.teardown(() => spool[Symbol.dispose]());
  await fileSource(path, thousands)((row) => spool.add(row));
  return [...spool.counters(sums)].map(({ name, amount, ttl = '', plan = '' }) =>
    `${name} ${amount} ${ttl} ${plan}`.trimEnd(),
  );
}

const CLEAN = ['a, b -3', 'café 1200 60000 pro'];

for (const [form, content] of Object.entries({
  'plain CSV': 'name,amount,ttl,plan\ncafé,1200,1m,pro\n"a, b",-3,,\n',
  'no header': 'café,1200,1m,pro\n"a, b",-3',
  "PostgreSQL's text format": 'café\t1200\t60s\tpro\na, b\t-3\t\\N\t\\N\n',
  "Excel's CSV":
    '\ufeffsep=;\r\nViews "2027", by page;;;\r\n;;;\r\nName;AMOUNT;TTL (s);Plan\r\ncafé;1 200,00;60;pro\r\n;;;\r\na, b;−3;;\r\n\r\n',
  'quotes, padding and CR': '"Plan" , "Value" , "Key", ttl_ms\r pro , "1,200" , café , 60000\r,-3,"a, b"\r',
  'concatenated files':
    'name,amount,ttl,plan\ncafé,1000,1m,pro\nname,amount,ttl,plan\n"a, b",-3,,\ncafé,200,60,pro\n',
  NDJSON:
    '\ufeff{"name":"café","amount":"1,200","ttl":"1m","plan":"pro"}\r\n\r\n{"Name":"a, b","value":-3.000,"ttl":null}',
}))
  test(`${form} gives the same rows`, async (t) => t.deepEqual(await read(t, content), CLEAN));

test('amounts are exact, and their separators are settled by the file or by --thousands', async (t) => {
  const big = '9007199254740993';
  for (const content of [`a,${big}`, `{"name":"a","amount":${big}}`])
    t.deepEqual(await read(t, content), [`a ${big}`]);
  t.deepEqual(await read(t, 'a;1.000\nb;2.000.000\nc;1,00,000\nd;5.0'), [
    'a 1000',
    'b 2000000',
    'c 100000',
    'd 5',
  ]);
  t.deepEqual(await read(t, 'a;1,000\nb;1.000', { thousands: ',' }), ['a 1000', 'b 1']);
  t.deepEqual(await read(t, 'a,"1,000"\nb,1.000', { thousands: '.' }), ['a 1', 'b 1000']);
});

test('names stay as they are', async (t) => {
  t.deepEqual(await read(t, '{user}:a,1\n12" pizza,2\n=1+1,3\n007,4\ntotal,5\n❤️,6'), [
    '007 4',
    '12" pizza 2',
    '=1+1 3',
    'total 5',
    '{user}:a 1',
    '❤️ 6',
  ]);
  t.deepEqual(await read(t, '{"name":"a\\u0000b\\n","amount":1}'), ['a\0b\n 1']);
});

test('a file that is longer than its sample keeps every row and every character', async (t) => {
  const names = Array.from({ length: 9_000 }, (_, at) => `größe:${10_000 + at}`);
  for (const line of [(name: string) => `"${name}",1`, (name: string) => `{"name":"${name}","amount":1}`]) {
    const content = names.map(line).join('\r\n');
    t.deepEqual(
      await read(t, content),
      names.map((name) => `${name} 1`),
    );
    await t.throwsAsync(read(t, `${content}\r\nbad`), { message: /^line 9001: / });
  }
});

for (const [content, message] of [
  ['name;amount\na;1\nb;1,000', /^line 3: .*"1,000" is ambiguous. Pass --thousands ,/],
  ['a,1.000', /^line 1: .*ambiguous/],
  ['a,1,500', /^line 1: "1,500" is ambiguous/],
  ['a\t1200\t7', /^line 1: without a header, "7" would be a TTL/],
  ['a,1200,30d\nb,5,4000', /^line 2: without a header, "4000" would be a TTL/],
  [' name | amount\n------+-------\n a    |      5', /^line 2: .*psql.*--csv/],
  ['name,amount,ttl\na,1,500,', /^line 2: "1,500" is ambiguous/],
  ['name;amount\na;1;x', /^line 2: it has 3 fields, but the header has 2/],
  ['name,amount\na,12.50', /^line 2: .*fractional/],
  ['{"name":"a","amount":1.500}', /^line 1: .*fractional/],
  ['name,amount\na,1.2E+11', /^line 2: .*scientific notation/],
  [`a,${'1'.repeat(31)}`, /^line 1: .*more than 30 digits/],
  ['name,amount,note\na,1,"two\nlines"\n\nb,,', /^line 5: the amount is missing/],
  ['name,amount\n,1', /^line 2: the name is missing/],
  ['name,amount\na,1\nb,2\nTotal,3\n\n', /^line 4: "Total" looks like the total/],
  ['name,amount\nGrand total,3\na,1\nb,2', /^line 2: "Grand total" looks like the total/],
  ['name,amount\na,1\n"b,2\nc,3', /^line 3: a quote is not closed/],
  ['name,amount\na\u200b,1', /^line 2: .*invisible/],
  ['a\\\\b\t1', /^line 1: the backslash/],
  ['a,1\nname,amount\nb,1', /^line 1: .*above the header/],
  ['page,views\na,1', /^line 1: expected a header with the columns name and amount/],
  ['name,value,count\na,1,2', /^line 1: both "value" and "count" could be the amount/],
  ['name,amount,ttl\na,1,1799160000', /^line 2: the TTL "1799160000" must be/],
  ['a,1,1m\na,1,2m', /^line 2: .*repeated from line 1, with another TTL/],
  ['{"name":"a","amount":1,"amount":2}', /^line 1: .*only once/],
  ['{"name":"a","amount":[1]}', /^line 1: the amount must be a string or a number/],
  ['[{"name":"a","amount":1}]', /one object per line/],
  ['{"format":"quorate-backup"}', /quorate import/],
  ['\n', /empty/],
  [Buffer.from('a,1\ncafé,1', 'latin1'), /^line 2: .*not UTF-8/],
  [Buffer.from('\ufeffa,1', 'utf16le'), /UTF-16/],
] as const)
  test(`${JSON.stringify(`${content}`)} gets a message that names the cause`, async (t) => {
    await t.throwsAsync(read(t, content), { message });
  });

test('a name can be set only once', async (t) => {
  await t.throwsAsync(read(t, 'a,1\nb,1\na,1', { sums: false }), {
    message: /^line 3: the name "a" is repeated from line 1/,
  });
});

test('a key that a scan has returned twice counts once', (t) => {
  const spool = new Spool();
  for (const _ of [1, 2]) spool.add({ name: 'a', amount: 1n, place: 'the key "a"' });
  t.like([...spool.counters(false)], [{ amount: 1n }]);
  spool[Symbol.dispose]();
});
