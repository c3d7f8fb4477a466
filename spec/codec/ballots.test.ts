import test from 'ava';
import { ByteReader, ByteWriter } from '../../src/bytes.ts';
import { decodeBallot, encodeBallot } from '../../src/codec/protocol.ts';
import { NodeDictionary } from '../../src/store/node-dictionary.ts';

test('a ballot that differs from the one before only in its node, or only in its round, is decoded as itself', (t) => {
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
