import { type KeptAnswer, pack, unpack } from '../../src/counter/answers.ts';
import type { Keys } from '../../src/counter/keys.ts';

export function keysOf(answers: readonly KeptAnswer[], horizon = 0): Keys {
  const all = answers.map(pack);
  return { packed: all.join(''), lengths: all.map(({ length }) => length), horizon };
}

export function answersIn({ packed, lengths }: Keys): KeptAnswer[] {
  let end = 0;
  return lengths.map((length) => {
    end += length;
    return unpack(packed, end - length);
  });
}
