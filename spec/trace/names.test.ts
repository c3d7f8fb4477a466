import test from 'ava';
import { nextTerm } from '../../src/consensus/paxos/ballot.ts';
import { ballotText } from '../../src/service/trace/events.ts';
import { ballotOf } from './names.ts';

test('a ballot name includes the epoch only after the first one', (t) => {
  const node = '10.0.0.1:7778';
  const ballot = { epoch: 1, term: 3, round: 2, node };
  t.is(ballotText(ballot), '3.2.10.0.0.1:7778');
  const later = nextTerm(ballot, 12, node);
  t.is(ballotText(later), '12:1.0.10.0.0.1:7778');
  for (const one of [ballot, later]) t.deepEqual(ballotOf(ballotText(one)), one);
});
