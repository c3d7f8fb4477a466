import test from 'ava';
import fc from 'fast-check';
import { keyId } from '../../src/api/keys.ts';

test("a key's ID is the bytes of its UUID, whether that is in uppercase or lowercase", (t) => {
  fc.assert(
    fc.property(fc.uuid({ version: 7 }), (uuid) => {
      const id = Buffer.from(uuid.replaceAll('-', ''), 'hex').toString('latin1');
      for (const text of [uuid, uuid.toUpperCase()]) t.deepEqual(keyId(text, Infinity), { id });
    }),
  );
});
