import test from 'ava';
import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import { decodeBallot, encodeBallot } from '../../../src/consensus/codec/protocol.ts';
import { BY_NAME } from './numbered.ts';

test('consecutive ballots that differ in one field are decoded correctly, and equal ones share an object', (t) => {
  const ballots = [
    { epoch: 1, term: 1, round: 1, node: 'a' },
    { epoch: 1, term: 1, round: 1, node: 'b' },
    { epoch: 1, term: 1, round: 2, node: 'b' },
    { epoch: 1, term: 2, round: 2, node: 'b' },
    { epoch: 2, term: 2, round: 2, node: 'b' },
    { epoch: 2, term: 2, round: 2, node: 'b' },
  ];
  const to = new ByteWriter().begin();
  for (const ballot of ballots) encodeBallot(to, ballot, BY_NAME);
  const from = new ByteReader(to.copied());
  const decoded = ballots.map(() => decodeBallot(from, BY_NAME));
  t.deepEqual(decoded, ballots);
  t.is(decoded.at(-1), decoded.at(-2));
});
