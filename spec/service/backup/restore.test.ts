import test from 'ava';
import type { CounterRecord } from '../../../src/service/backup/records.ts';
import { restoreCounter } from '../../../src/service/backup/restore.ts';
import { apiOf, TestService } from '../../app/node/test-service.ts';

const EXPORTED_AT = Date.UTC(2026, 0, 1);
const HOUR = 3_600_000;
const SKEW = 20;
/** Between the proposer's time and that of a node whose clock is ahead. */
const ENDS = EXPORTED_AT + 2_000 + SKEW / 2;

const RECORDS: Record<string, Omit<CounterRecord, 'name' | 'value'>> = {
  'a token bucket': { limits: [{ bucket: HOUR, rate: '1', debt: `${2 * HOUR}`, updatedAt: EXPORTED_AT }] },
  'a window that is about to end': { limits: [{ window: HOUR, used: '2', resetsAt: ENDS }] },
  'a hold that is about to expire': {
    holds: {
      generation: 0,
      groups: [ENDS, ENDS + HOUR].map((expiresAt, at) => ({
        tag: at + 1,
        expiresAt,
        count: 1,
        up: '1',
        down: '0',
      })),
    },
  },
};

// A false conflict isn't harmless: the import would fail, and skip the counter's keys and holds.
for (const [subject, fields] of Object.entries(RECORDS)) {
  test(`a counter with ${subject} matches its backup at a node whose clock is off`, async (t) => {
    for (const skew of [0, -SKEW, SKEW]) {
      const clock = { now: EXPORTED_AT + 1_000 };
      const proposer = new TestService({ clock });
      const record = { name: 'a', value: '2', ...fields };
      t.like(await restoreCounter(apiOf(proposer), record, 'compare'), { outcome: 'created' });

      clock.now += 1_000;
      const skewed = apiOf(new TestService({ cluster: proposer.cluster, now: clock.now + skew }));
      t.deepEqual(await restoreCounter(skewed, record, 'compare'), { name: 'a', outcome: 'skipped' });
      t.like(await restoreCounter(skewed, { ...record, value: '3' }, 'compare'), {
        existing: { value: '2' },
      });
    }
  });
}
