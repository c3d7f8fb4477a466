import test from 'ava';
import { FIELDS, fieldsJson, PLAN_FIELDS, parseFields } from '../../../src/counter/policy/fields.ts';
import { parsePolicyFile } from '../../../src/counter/policy/file.ts';
import { integer, millisecondsIn, timeIn } from '../../../src/counter/policy/syntax.ts';

test('an integer may have commas between thousands, or underscores', (t) => {
  const parsed = ['10,000', '1_000', '-1,234,567', '+1_0', ' 1,000\r\n'].map((text) => integer(text, 'max'));
  t.deepEqual(parsed, [10_000n, 1_000n, -1_234_567n, 10n, 1_000n]);
});

test('a number that could be read in two ways is rejected', (t) => {
  for (const text of [
    '1,5',
    '1.000',
    '1,50',
    '0,500',
    '1,0000',
    '1000,000',
    '1,000.00',
    '1,000_000',
    '1_',
    '_1',
    '1 000',
    '10k',
  ]) {
    t.throws(() => integer(text, 'max'), { message: /^max must be an integer/ });
    t.throws(() => FIELDS.limit.parse(`${text}/month`, 'limit'));
    t.throws(() => FIELDS.rate.parse(`${text}/s`, 'rate'));
    t.is(millisecondsIn(`${text}s`), Number.NaN);
  }
});

test('a duration may have a space, and a unit that is spelled out', (t) => {
  const durations = ['1 day', '2 Days', '24H', '90 min', '1 second', '1,500ms', '2w'];
  t.deepEqual(durations.map(millisecondsIn), [864e5, 1_728e5, 864e5, 54e5, 1_000, 1_500, 12_096e5]);
  for (const text of ['1M', '1 month', '1 year', '0 days', '60', 'day', '1.5h', '1 constructor'])
    t.is(millisecondsIn(text), Number.NaN, text);
});

test('a date is midnight UTC, and a time needs an offset', (t) => {
  for (const text of [
    '2027-02-01',
    '2027-02-01T00:00Z',
    '2027-02-01 00:00:00 UTC',
    '2027-02-01T01:00:00 01:00',
  ])
    t.is(timeIn(text), Date.UTC(2027, 1), text);
  for (const text of [
    '2027-02-30',
    '01/02/2027',
    '2027-02-01T00:00:00',
    '2027-02-01 09:30',
    '2027-02',
    '1800000000',
  ])
    t.is(timeIn(text), Number.NaN, text);
});

test('every spelling of a field has the same stored form', (t) => {
  for (const [name, canonical, ...spellings] of [
    ['limit', '10000/month', '10,000/month', '10_000/Month', '10000 / month', '10000 per month', '10000/mo'],
    ['limit', '100/1m', '100/minute', '100/min', '100/m', '100/60 seconds'],
    ['limit', '100/1d', '100/1 day', '100/d'],
    ['limit', '100/day', '100/DAY'],
    ['limit', 'unlimited/month', 'Unlimited/Month'],
    ['rate', '10/1s', '10/s', '10/second', '10/Sec'],
    ['rate', '1000/1h', '1,000/hour'],
    ['max', '1000', '1,000', '1_000'],
    ['overage', '1000', '1,000'],
    ['overage', 'unlimited', 'UNLIMITED'],
    ['lowBalance', '1000', '1_000'],
    ['anchor', '2027-03-15T00:00:00Z', '2027-03-15'],
    ['anchor', 'sun', 'Sun'],
  ] as const)
    for (const spelling of spellings)
      t.deepEqual([fieldsJson(parseFields({ [name]: spelling }, PLAN_FIELDS))[name]].flat(), [canonical]);
  for (const text of ['100/M', '100/1M', '100/1 month', '100/fortnight'])
    t.throws(() => FIELDS.limit.parse(text, 'limit'));
});

const flow = (fields: string) =>
  parsePolicyFile(`policies:\n  a: { prefix: "a:", expire: 1 day, ${fields} }`);

test("a comma between thousands doesn't split a value between braces or brackets", (t) => {
  for (const [typed, plain] of [
    ['limit: 10,000/month', 'limit: 10000/month'],
    ['max: 1,000,000, rate: 1,000/s', 'max: 1000000, rate: 1000/1s'],
    ['limit: [1,000/hour,100/1m, 20,000/day]', 'limit: [1000/hour, 100/1m, 20000/day]'],
    ['limit: 9/day,warn: [80,100]', 'limit: 9/day, warn: [80%, 100%]'],
  ] as const)
    t.is(flow(typed).digest, flow(plain).digest);
  for (const fields of ['max: 1,5', 'limit: 1,50/month', 'max: 1, 000', 'max: 1,0000'])
    t.throws(() => flow(fields), { message: /^line 2: .*a comma ends a value/ });
  for (const fields of ['max: 0,500', 'max: 1,000.5', 'limit: [1,5/month]']) t.throws(() => flow(fields));
});

test('a rule that YAML would misread is shown with its quotes', (t) => {
  for (const rule of ['api:', 'api:v1:', '*', '@scope/', '%api', '&api'])
    for (const policy of [`\n    prefix: ${rule}\n    expire: never`, `{ prefix: ${rule}, expire: never }`]) {
      const error = t.throws(() => parsePolicyFile(`policies:\n  a: ${policy}\n`));
      t.true(error.message.endsWith(`put it in quotes: prefix: "${rule}"`), `${policy}: ${error.message}`);
    }
});

test('the lines of a policy file may end in a carriage return', (t) => {
  t.is(
    parsePolicyFile('policies:\r  a:\r    prefix: "a:"\r    expire: 1d\r    max: 5\r').digest,
    flow('max: 5').digest,
  );
});

test('a non-breaking space from a web page is named', (t) => {
  const text = 'policies:\n  a:\n    prefix:\u00a0"a:"\n    expire: 1d\n';
  t.throws(() => parsePolicyFile(text), { message: /^line 3: .*non-breaking space/ });
});
