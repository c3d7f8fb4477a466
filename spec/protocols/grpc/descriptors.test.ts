import { hash } from 'node:crypto';
import test from 'ava';
import { namePart } from '../../../src/counter/policy/patterns.ts';
import { counterName } from '../../../src/protocols/grpc/descriptors.ts';
import { nameFromBytes } from '../../../src/service/api/names.ts';

type Entry = readonly [key: string, value: string | Buffer];

function nameOf(domain: string, ...entries: Entry[]): string {
  return counterName(
    namePart(Buffer.from(domain)),
    entries.map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) })),
  );
}

const digest = (bytes: string | Buffer) => `sha256=${hash('sha256', bytes).slice(0, 32)}`;

test('a name joins the domain and the entries, and escapes only the separators', (t) => {
  t.is(nameOf('llm', ['team', 'acme'], ['model', 'large']), 'llm/team=acme/model=large');
  t.is(nameOf('a/b', ['k=', '%2F/x=é ?'], ['empty', '']), 'a%2Fb/k%3D=%252F%2Fx%3Dé ?/empty=');
});

test('a value that is over 128 bytes or not UTF-8 is replaced by a digest that no other value spells', (t) => {
  t.is(nameOf('d', ['k', 'é'.repeat(64)]), `d/k=${'é'.repeat(64)}`);
  for (const value of [
    `${'é'.repeat(64)}x`,
    Buffer.of(0xff),
    Buffer.of(0xed, 0xa0, 0x80),
    Buffer.of(0xc0, 0xaf),
  ]) {
    t.is(nameOf('d', ['k', value]), `d/k=${digest(value)}`);
    t.not(nameOf('d', ['k', digest(value)]), nameOf('d', ['k', value]));
  }
});

test('a long name keeps its start, and stays valid and distinct wherever it is cut', (t) => {
  for (let padding = 0; padding < 8; padding += 1) {
    const entries: Entry[] = [
      ['a', '/'.repeat(128)],
      ['b', 'x'.repeat(padding) + '😀'.repeat(28)],
    ];
    const whole = `d/a=${'%2F'.repeat(128)}/b=${entries[1]?.[1]}/c=1`;
    const name = nameOf('d', ...entries, ['c', '1']);
    t.is(nameFromBytes(Buffer.from(name).toString('latin1')), name);
    t.not(name, nameOf('d', ...entries, ['c', '2']));
    if (Buffer.byteLength(whole) <= 512) t.is(name, whole);
    else t.is(name, `${whole.slice(0, name.length - 40)}/${digest(whole)}`);
  }
});
