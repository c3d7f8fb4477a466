import test from 'ava';
import * as fc from 'fast-check';
import { HttpProblem } from '../../../src/protocols/http/errors.ts';
import { parseObject } from '../../../src/protocols/http/json.ts';
import { runs } from '../../extent.ts';

const parse = (text: string) => parseObject('the body', text, { example: '{}', isExact: () => true });

function reference(text: string): unknown {
  return JSON.parse(text, function (this: unknown, _key, value, context?: { source: string }) {
    return typeof value === 'number' && !Array.isArray(this) ? context?.source : value;
  });
}

const fieldsIn = (json: string) => json.replaceAll(/"(?:[^"\\]|\\.)*"/g, '').split(':').length - 1;

test('the parser agrees with JSON.parse on damaged input, except that it keeps the digits of numeric fields', async (t) => {
  const value = fc.oneof(fc.jsonValue({ maxDepth: 2 }), fc.constantFrom('":1', '\\', '{"a":1,"a":2}'));
  const damage = fc.constantFrom('', ...'"\\:,{}[]0-.e ');
  await fc.assert(
    fc.property(value, fc.nat(), damage, (inner, offset, piece) => {
      const valid = JSON.stringify({ before: 1e21, inner, after: -10 });
      const at = 1 + (offset % valid.length);
      const text = valid.slice(0, at) + piece + valid.slice(at);
      let expected: unknown;
      try {
        expected = reference(text);
      } catch {
        t.throws(() => parse(text), { instanceOf: HttpProblem }, text);
        return;
      }
      // The damage may have made two fields the same, of which JSON.parse keeps one.
      if (fieldsIn(text) > fieldsIn(JSON.stringify(expected)))
        t.throws(() => parse(text), { message: /only once/ }, text);
      else t.deepEqual(parse(text), expected, text);
    }),
    { numRuns: runs(2_000) },
  );
});

test('neither white space nor escapes hide a repeated field or an exact number', (t) => {
  for (const string of ['', '\\', '"', '\\"', '\\\\', '}'].map((one) => JSON.stringify(one))) {
    t.throws(() => parse(`{"a" : ${string},\n"\\u0061"\t:2}`), { message: /may be given only once/ });
    t.is(parse(`{"a":${string}, "b"\r\n: 9007199254740993 }`).b, '9007199254740993');
  }
});
