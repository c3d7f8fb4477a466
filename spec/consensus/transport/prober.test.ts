import test from 'ava';
import { DelayHistory } from '../../../src/consensus/transport/prober.ts';

/** The delay of a healthy link after `samples`, in which `#` is slow and `.` is fast. */
function delayAfter(samples: string): number {
  const history = new DelayHistory();
  const delays = [...`${'.'.repeat(24)}${samples}`].map((one) => history.add(one === '#' ? 256 : 0));
  return delays.at(-1) as number;
}

test('a delay counts once it has lasted for six samples, and a single stall leaves no trace', (t) => {
  t.deepEqual(['#####', '######', '#######.'].map(delayAfter), [0, 256, 0]);
});

test('a delay counts if it keeps coming back, but two retransmissions are not enough', (t) => {
  t.deepEqual(['####..####', '####..####..##.'].map(delayAfter), [0, 256]);
});
