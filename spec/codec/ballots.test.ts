import test from 'ava';
import { ByteReader, ByteWriter } from '../../src/bytes.ts';
import { decodeBallot, encodeBallot } from '../../src/codec/protocol.ts';
import { NodeDictionary } from '../../src/store/codec.ts';

test('consecutive ballots that differ only in their node or round are decoded correctly', (t) => {
  const nodes = new NodeDictionary();
  const ballots = [
    { round: 1, node: 'a' },
    { round: 1, node: 'b' },
    { round: 2, node: 'b' },
    { round: 2, node: 'b' },
  ];
  const to = new ByteWriter().begin();
  for (const ballot of ballots) encodeBallot(to, ballot, nodes);
  const from = new ByteReader(to.copied());
  t.deepEqual(
    ballots.map(() => decodeBallot(from, nodes)),
    ballots,
  );
});
