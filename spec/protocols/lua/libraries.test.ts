/** The expected results are those of Redis 8.8, except for the messages about invalid JSON. */
import test from 'ava';
import { sandboxWith } from './engine.ts';

const run = sandboxWith();

function check(title: string, cases: Readonly<Record<string, string>>): void {
  test(title, (t) => {
    for (const [expression, expected] of Object.entries(cases))
      t.is(run(`return (${expression})`), expected, expression);
  });
}

check('string.format and tonumber use 64-bit integers', {
  "('%d %i %u'):format(1700000000000, 3.9, 2^40)": '1700000000000 3 1099511627776',
  "('%5d|%-5d|%05d|%+d|%.3d'):format(-3, 4, -5, 6, 7)": '   -3|4    |-0005|+6|007',
  "('%x %#X %o %#o'):format(-1, 255, 8, 8)": 'ffffffffffffffff 0XFF 10 010',
  "('%% %s %5.1f %d'):format('s', 2.5, '12')": '% s   2.5 12',
  "string.format('%d', 2^63)": '-9223372036854775808',
  "string.format('%d', 'x')": "bad argument #2 to 'format' (number expected, got string)",
  "tonumber('ffffffffff', 16)": '1099511627775',
  "tonumber(' 11 ', 2)": '3',
  "tostring(tonumber('z', 16))": 'nil',
});

check('the replaced standard functions behave like those of Redis', {
  "select(2, pcall(error, { err = 'a' }))": 'a',
  "select('#', pcall(unpack, { 1, 2, 3 }, 2))": '3',
  'unpack({}, 1, 1e6)': 'too many results to unpack',
  'pairs(nil)': "bad argument #1 to 'pairs' (table expected, got nil)",
  'table.insert(nil, 1)': "bad argument #1 to 'insert' (table expected, got nil)",
  "loadstring('return 1 + 1')()": '2',
  'math.random(0)': "bad argument #1 to 'random' (interval is empty)",
  '(function() math.randomseed(7) return math.random(100) .. math.random(5, 1e6) end)()': '27682037',
});

check('bit works on signed 32-bit integers', {
  'bit.tobit(2^32 + 5) .. bit.tobit(2.5) .. bit.tobit(-1.5)': '52-2',
  'tostring(bit.band(123456789012345678, 7))': '5',
  "select(2, pcall(bit.bor, 1, 'x', 'y')):match('#%d')": '#3',
  'bit.band(7, 3, 1) .. bit.bor(1, 2) .. bit.bxor(1, 3) .. bit.bnot(0)': '132-1',
  'bit.lshift(1, 31) .. bit.rshift(-1, 0) .. bit.rshift(-1, 28) .. bit.arshift(-16, 2)': '-2147483648-115-4',
  'bit.tohex(bit.rol(0x12345678, 12)) .. bit.tohex(bit.ror(0x12345678, 12))': '4567812367812345',
  'bit.tohex(bit.bswap(0x12345678)) .. bit.tohex(255, -4)': '7856341200FF',
});

check('cjson encodes and decodes JSON', {
  "cjson.encode { 1.5, 1e15, 'a/\\1\\200', true, {}, { a = { 1 } }, cjson.null }":
    '[1.5,1e+15,"a\\/\\u0001\xc8",true,{},{"a":[1]},null]',
  'cjson.encode { [1] = 1, [3] = 3 } .. cjson.encode { [1.5] = 1 }': '[1,null,3]{"1.5":1}',
  'cjson.encode { [1] = 1, [30] = 3 }': 'Cannot serialise table: excessively sparse array',
  'cjson.encode { [true] = 1 }': 'Cannot serialise boolean: table key must be a number or string',
  'cjson.encode(0 / 0)': 'Cannot serialise number: must not be NaN or Inf',
  'cjson.encode(type)': 'Cannot serialise function: type not supported',
  '(function() local t = {} t[1] = t return (cjson.encode(t)) end)()':
    'Cannot serialise, excessive nesting (1001)',
  'cjson.decode([["\\u00e9\\\\u00e9\\u0041"]])': '\xc3\xa9\\u00e9A',
  'cjson.encode(cjson.decode([[{"a": [1e3, null, false]} ]]))': '{"a":[1000,null,false]}',
  "cjson.decode('{')": 'Expected value but found invalid JSON',
  "cjson.decode(('['):rep(1001) .. (']'):rep(1001))": 'Found too many nested data structures (1001)',
  "cjson.encode { ('x'):rep(6e5), ('x'):rep(6e5) }": 'size limit',
});
