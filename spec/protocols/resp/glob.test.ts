import test from 'ava';
import { Glob } from '../../../src/protocols/resp/glob.ts';

const matches = (pattern: string, text: string) =>
  new Glob(Buffer.from(pattern).toString('latin1')).matches(text);

const CASES: readonly (readonly [pattern: string, text: string, isMatch: boolean])[] = [
  ['*', '', true],
  ['h?llo', 'hello', true],
  ['h?llo', 'hllo', false],
  ['h*llo', 'heeeello', true],
  ['h*l*o', 'hallelujo', true],
  ['h*llo', 'hello!', false],
  ['h[ae]llo', 'hallo', true],
  ['h[ae]llo', 'hillo', false],
  ['h[^e]llo', 'hello', false],
  ['h[^e]llo', 'hallo', true],
  ['h[a-c]llo', 'hbllo', true],
  ['h[c-a]llo', 'hbllo', true],
  ['h[a-c]llo', 'hdllo', false],
  ['a\\*b', 'a*b', true],
  ['a\\*b', 'axb', false],
  ['user:*:visits', 'user:größe:visits', true],
  ['gr?ße', 'größe', false],
  ['gr??ße', 'größe', true],
  ['[a-]', '^', true],
  ['[\\a-c]', 'b', false],
  ['[ab', 'b', true],
  ['', '', true],
  ['', 'a', false],
];

for (const [pattern, text, isMatch] of CASES) {
  test(`${pattern} ${isMatch ? 'matches' : 'does not match'} ${text}`, (t) => {
    t.is(matches(pattern, text), isMatch);
  });
}

test('a pattern with many stars does not take exponential time', (t) => {
  t.false(matches(`${'*a'.repeat(200)}b`, 'a'.repeat(500)));
});
