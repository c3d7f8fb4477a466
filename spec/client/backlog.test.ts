import test from 'ava';
import { Backlog } from '../../client/src/backlog.ts';

test('urgent entries go first, whatever was sent before, and then take turns with the others', (t) => {
  const backlog = new Backlog<string>(2);
  const send = (entries: string) => {
    for (const entry of entries) backlog.push(entry, entry === 'U');
    let sent = '';
    for (; backlog.length > 0; backlog.countSent()) sent += backlog.shift();
    return sent;
  };
  t.deepEqual(['oo', 'oooUUUUU', 'oo', 'oU'].map(send), ['oo', 'UUooUUoU', 'oo', 'Uo']);
});
