import test from 'ava';
import { compareNames } from '../../../src/consensus/register/name-order.ts';

test('names are ordered by their UTF-8 bytes', (t) => {
  const characters = ['', ...'\0aé\ud7ff\ue000\uffff😀\u{10ffff}'];
  const names = characters.flatMap((first) => characters.map((second) => first + second));
  const orderBy = (compare: (a: string, b: string) => number) =>
    names.map((a) => names.map((b) => Math.sign(compare(a, b))));
  t.deepEqual(
    orderBy(compareNames),
    orderBy((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))),
  );
});
