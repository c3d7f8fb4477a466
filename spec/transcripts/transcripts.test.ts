/** To regenerate the output, run `UPDATE_TRANSCRIPTS=1 npx ava spec/transcripts` and review the diff. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import test from 'ava';
import { perform } from './interpreter.ts';

const isUpdate = process.env.UPDATE_TRANSCRIPTS === '1';
const names = readdirSync(import.meta.dirname).filter((name) => name.endsWith('.transcript'));

for (const name of names) {
  test(name.replace('.transcript', '').replaceAll('-', ' '), (t) => {
    const file = `${import.meta.dirname}/${name}`;
    const expected = readFileSync(file, 'utf8');
    const actual = perform(expected);
    if (isUpdate) writeFileSync(file, actual);
    t.is(actual, isUpdate ? actual : expected);
  });
}

test('unknown commands, unknown nodes and deliveries that match nothing are errors', (t) => {
  t.throws(() => perform('> cluster a b c\n> incremnt a 1'), { instanceOf: SyntaxError });
  t.throws(() => perform('> increment a 1'), { instanceOf: SyntaxError });
  t.throws(() => perform('> cluster a b c\n> deliver a b'), { instanceOf: RangeError });
  t.throws(() => perform('> cluster a b c\n> show d'), { instanceOf: RangeError });
});

test('the lines below a command are replaced with its actual output', (t) => {
  t.is(
    perform('# a comment\n\n> cluster a b c\n> show a\nsomething else\n'),
    '# a comment\n\n> cluster a b c\n> show a\na: standing promise none, commit point none\n',
  );
});
