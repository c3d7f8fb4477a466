import test from 'ava';
import fc from 'fast-check';
import { keyId } from '../../src/api/keys.ts';

test('the id of a key is the bytes of its UUID, in either case', (t) => {
  fc.assert(
    fc.property(fc.uuid({ version: 7 }), (uuid) => {
      const id = Buffer.from(uuid.replaceAll('-', ''), 'hex').toString('latin1');
      for (const text of [uuid, uuid.toUpperCase()]) t.deepEqual(keyId(text, Infinity), { id });
    }),
  );
});
