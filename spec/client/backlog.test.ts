import test from 'ava';
import { Backlog } from '../../clients/js/src/backlog.ts';

type Entry = { name: string; since: number };

test('entries are ordered by time, and then by arrival', (t) => {
  const backlog = new Backlog<Entry>(2);
  for (const [name, since] of Object.entries({ b: 2, e: 5, c: 2, a: 1, f: 5, d: 4 }))
    backlog.push({ name, since });
  t.deepEqual(
    backlog.clear().map(({ name }) => name),
    [...'abcdef'],
  );
});

test('urgent entries go first, whatever was sent before, and then take turns with the others', (t) => {
  const backlog = new Backlog<Entry>(2);
  const send = (entries: string) => {
    for (const name of entries) backlog.push({ name, since: 0 }, name === 'U');
    let sent = '';
    for (; backlog.length > 0; backlog.countSent()) sent += backlog.shift()?.name;
    return sent;
  };
  t.deepEqual(['oo', 'oooUUUUU', 'oo', 'oU'].map(send), ['oo', 'UUooUUoU', 'oo', 'Uo']);
});
