import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader, MalformedError } from '../../../src/base/bytes.ts';
import { MAX_NAME_BYTES, NODE_TABLE_SIZE } from '../../../src/base/limits.ts';
import { interned } from '../../../src/consensus/paxos/ballot.ts';
import * as arbitrary from './arbitraries.ts';
import { BY_NAME } from './numbered.ts';
import { fields, written } from './written.ts';

test('a node ID survives an encode and decode round trip', async (t) => {
  await fc.assert(
    fc.property(arbitrary.node, (node) => {
      const bytes = written((to) => BY_NAME.encode(to, node));
      t.deepEqual(bytes, fields(0, node));
      t.is(BY_NAME.decode(new ByteReader(bytes), 'node'), node);
    }),
  );
});

test('a UUID takes 16 bytes and a tag, and any other spelling of it stays text', async (t) => {
  await fc.assert(
    fc.property(fc.uuid(), (uuid) => {
      const bytes = written((to) => BY_NAME.encode(to, uuid));
      t.is(bytes.toString('hex'), `01${uuid.replaceAll('-', '')}`);
      for (const node of [uuid, uuid.toUpperCase(), `${uuid}\n`, ` ${uuid}`, uuid.replace('-', '')])
        t.is(BY_NAME.decode(new ByteReader(written((to) => BY_NAME.encode(to, node))), 'node'), node);
    }),
  );
});

test('UUIDs that collide in the cache, or that overflow it, are decoded correctly', (t) => {
  const colliding = [
    '00000001-0000-0001-0000-000000000000',
    '00000001-0000-0000-0000-000100000000',
    '00000000-0000-0000-0000-000000000000',
  ];
  const many = Array.from(
    { length: NODE_TABLE_SIZE + 1 },
    (_, at) => `00000000-0000-4000-8000-${String(at).padStart(12, '0')}`,
  );
  const nodes = [...colliding, ...colliding, ...many, ...colliding];
  const decoded = (node: string) =>
    BY_NAME.decode(new ByteReader(written((to) => BY_NAME.encode(to, node))), 'node');
  t.deepEqual(
    nodes.filter((node) => decoded(node) !== node),
    [],
  );
});

test('interning preserves any ID, including numeric ones and __proto__', (t) => {
  for (const node of ['', '7', '__proto__', 'constructor', '10.0.0.1']) t.is(interned(node), node);
});

test('a node number, a truncated UUID, a missing name and an oversized name are malformed', (t) => {
  for (const bytes of [
    fields(3),
    fields(1, Buffer.alloc(15)),
    fields(0),
    fields(0, 'x'.repeat(MAX_NAME_BYTES + 1)),
    fields(),
  ]) {
    t.throws(() => BY_NAME.decode(new ByteReader(bytes), 'node'), { instanceOf: MalformedError });
  }
});
