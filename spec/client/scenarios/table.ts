/** What every client must do, whatever its language. README.md says how to run these against another one. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { eventually } from '../../../testbed/cluster/processes.ts';
import { CALLS } from './calls.ts';
import type { Reply } from './driver.ts';
import { REPEATS } from './repeats.ts';
import {
  counted,
  HOUR,
  like,
  OK,
  REJECTED,
  type Run,
  type Scenario,
  settled,
  UNKNOWN,
  until,
} from './run.ts';

/** An add and a job, with `disturb` before each of their three writes. */
async function addAndWork(run: Run, disturb = () => {}): Promise<void> {
  disturb();
  like(await run.add({ amount: '15' }), { ...OK, value: '15' });
  disturb();
  like(await run.start({ amount: '100', ttlMs: HOUR }), OK);
  assert.deepEqual(await run.state(), { value: '15', held: '100' });
  disturb();
  await run.finish({ report: '70' });
  await settled(run, '85');
}

/** The recipe for a job that a queue retries: advances past the stored rejections of earlier deliveries. */
async function deliver(run: Run, job: string, limit: string): Promise<Reply> {
  for (let number = 1; ; number += 1) {
    const reply = await run.add({ amount: '1', key: `${job}/${number}`, limit });
    if (reply.outcome !== 'rejected' || !reply.replayed) return reply;
  }
}

const BROKEN_RESPONSES = {
  'a lost response': 'response lost',
  'a 520': '520',
  'a truncated response': 'cut off',
  "a proxy's 200": "a proxy's 200",
} as const;

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  ...Object.fromEntries(
    Object.entries(BROKEN_RESPONSES).map(([title, fault]) => [
      `after ${title}, an add and a job count once`,
      { run: (run: Run) => addAndWork(run, () => run.network.failNextWrite(fault)) },
    ]),
  ),

  "a proxy's 409 is not taken for a rejection": {
    async run(run) {
      run.network.failNextWrite("a proxy's 409");
      assert.match((await run.add({ amount: '5' })).outcome, /^(ok|unknown)$/);
      await counted(run, '5');
    },
  },

  'amounts beyond 2^53 are exact': {
    async run(run) {
      like(await run.add({ amount: '9007199254740993' }), { ...OK, value: '9007199254740993' });
      like(await run.start({ amount: '9007199254740997', ttlMs: HOUR }), OK);
      await run.finish({ report: '9007199254740995' });
      await counted(run, '18014398509481988');
    },
  },

  'a key counts once, also for a client in another language, and not with another amount': {
    async run(run) {
      for (const [at, key] of ['order 7/a', '"quoted\\"', ' padded ', 'müller'].entries()) {
        const added = { ...OK, value: `${5 * (at + 1)}` };
        like(await run.add({ amount: '5', key }), added);
        like(await run.add({ amount: '5', key }), added);
        like(await run.add({ amount: '6', key }), { outcome: 'mismatch' });
        await run.addDirectly('5', key);
      }
      await counted(run, '20');
    },
  },

  'a job counts its report, or else all or nothing': {
    async run(run) {
      for (const [ending, value] of [
        [{}, '10'],
        [{ fails: true }, '10'],
        [{ report: '3', fails: true }, '13'],
        [{ report: '0' }, '13'],
      ] as const) {
        like(await run.start({ amount: '10', ttlMs: HOUR }), OK);
        await run.finish(ending);
        await counted(run, value);
      }
    },
  },

  'an overrun is billed beyond the limit, and the next job is rejected': {
    async run(run) {
      const limit = '1000/1h';
      like(await run.start({ amount: '900', ttlMs: HOUR, limit }), OK);
      await run.finish({ report: '1100' });
      await counted(run, '1100');
      like(await run.start({ amount: '1', ttlMs: HOUR, limit }), { ...REJECTED, code: 'quota-exceeded' });
      await counted(run, '1100');
    },
  },

  'a job that outlasts its TTL keeps its hold': {
    async run(run) {
      // A busy machine can delay an extension for too long, so only one of the jobs has to keep its hold.
      await eventually('a hold outlasts its TTL', async () => {
        like(await run.start({ amount: '10', ttlMs: 1_000 }), OK);
        // A hold that is placed later with the same TTL shows when this one would have expired.
        const clock = `/holds/clock-${performance.now()}`;
        await run.direct('PUT', `${clock}?ttl=1s`, '1');
        await eventually(
          'the other hold expires',
          async () => (await run.direct('PUT', clock, '1')) === 409 || null,
        );
        const { held } = await run.state();
        await run.finish({ report: '0' });
        return held === '10' || null;
      });
    },
  },

  'a rejected job runs later, and counts once however often it is delivered': {
    async run(run) {
      const limit = '1/2s';
      let job = 0;
      // A busy machine can take so long that the next job is in the next window.
      const rejection = await eventually('a job is rejected', async () => {
        job += 1;
        const reply = await deliver(run, `job-${job}`, limit);
        return reply.outcome === 'ok' ? null : reply;
      });
      like(rejection, { ...REJECTED, code: 'quota-exceeded' });
      assert.ok(rejection.retryAfter === 1 || rejection.retryAfter === 2, 'the rejection has its wait');
      await pause(1_000 * rejection.retryAfter + 100);
      const replay = await run.add({ amount: '1', key: `job-${job}/1`, limit });
      like(replay, { ...REJECTED, replayed: true, retryAfter: null });
      for (const _ of [1, 2]) like(await deliver(run, `job-${job}`, limit), { ...OK, value: `${job}` });
      await counted(run, `${job}`);
    },
  },

  'a rejected add stays rejected when its delayed attempt arrives': {
    async run(run) {
      await run.direct('PUT', '/holds/other?limit=10/1h&ttl=1h', '10');
      run.network.failNextWrite('stuck');
      like(await run.add({ amount: '10', limit: '10/1h' }), REJECTED);
      await run.direct('DELETE', '/holds/other');
      await run.network.heal();
      await counted(run, '0');
    },
  },

  'a rejected hold is not placed when its delayed attempt arrives': {
    async run(run) {
      await run.direct('PUT', '/holds/other?limit=10/1h&ttl=1h', '10');
      run.network.failNextWrite('stuck');
      like(await run.start({ amount: '10', ttlMs: HOUR, limit: '10/1h' }), REJECTED);
      await run.direct('DELETE', '/holds/other');
      await run.network.heal();
      await counted(run, '0');
    },
  },

  'without any node, an add is not counted, unless its key may have been used before': {
    async run(run) {
      await run.connect({ nodes: [run.closedUrl], timeoutMs: 300, attemptTimeoutMs: 300 });
      await until('not-counted', () => run.add({ amount: '1' }));
      like(await run.add({ amount: '1', key: 'a' }), UNKNOWN);
    },
  },

  'an outage after a lost response leaves an add unknown, and its key settles it': {
    async run(run) {
      await run.connect({ timeoutMs: 1_000, attemptTimeoutMs: 500 });
      for (const fields of [{ amount: '1' }, { amount: '10', key: 'a' }]) {
        run.network.failNextWrite('outage');
        like(await run.add(fields), UNKNOWN);
        run.network.isDown = false;
      }
      await run.connect({});
      like(await run.add({ amount: '10', key: 'a' }), OK);
      await settled(run, '11');
    },
  },

  'a job that ends during an outage is billed after it, even if its room is gone': {
    async run(run) {
      const limit = '10/1h';
      await run.connect({ timeoutMs: 1_000, attemptTimeoutMs: 500 });
      await until('ok', () => run.start({ amount: '10', ttlMs: 1_000, limit }));
      run.network.isDown = true;
      await run.finish({ report: '7' });
      await eventually(
        'the hold expires',
        async () => (await run.direct('POST', `?limit=${limit}`, '10')) === 200 || null,
      );
      run.network.isDown = false;
      await settled(run, '17');
    },
  },

  'a revoked token makes an add unknown after a lost response, and otherwise not counted': {
    async run(run) {
      run.network.failNextWrite('response lost', () => run.setToken(false));
      like(await run.add({ amount: '5' }), UNKNOWN);
      like(await run.add({ amount: '7' }), { outcome: 'not-counted' });
      like(await run.add({ amount: '7', key: 'a' }), UNKNOWN);
      await counted(run, '5');
    },
  },

  'a job whose token is revoked is billed once the token is back': {
    async run(run) {
      await run.connect({ timeoutMs: 1_000, attemptTimeoutMs: 500 });
      await until('ok', () => run.start({ amount: '10', ttlMs: HOUR }));
      await run.setToken(false);
      await run.finish({ report: '7' });
      assert.equal((await run.state()).value, '0');
      await run.setToken(true);
      await settled(run, '7');
    },
  },

  'under random faults, every outcome matches the counter': {
    faultRate: 0.4,
    async run(run) {
      await run.connect({ timeoutMs: 600, attemptTimeoutMs: 200 });
      // Each add has its own octal digit, as in the client checker.
      const outcomes = [];
      for (let digit = 0n; digit < 16n; digit += 1n)
        outcomes.push((await run.add({ amount: `${8n ** digit}` })).outcome);
      await run.network.heal();
      const total = BigInt((await run.state()).value);
      for (const [digit, outcome] of outcomes.entries()) {
        const times = Number((total >> BigInt(3 * digit)) & 7n);
        const allowed = outcome === 'ok' ? [1] : outcome === 'unknown' ? [0, 1] : [0];
        assert.ok(allowed.includes(times), `add ${digit} was ${outcome}, and counted ${times} times`);
      }
    },
  },

  'closing commits what a running job has reported, once': {
    async run(run) {
      like(await run.start({ amount: '100', ttlMs: HOUR }), OK);
      for (const amount of ['20', '53']) await run.send({ op: 'report', amount });
      run.network.failNextWrite('response lost');
      await run.send({ op: 'close' });
      await counted(run, '53');
      await run.finish({ report: '53' });
      await counted(run, '53');
    },
  },

  ...CALLS,
  ...REPEATS,

  'with a frozen node, an add and a job count once': {
    firstNode: 'frozen',
    async run(run) {
      await run.connect({ attemptTimeoutMs: 500 });
      await addAndWork(run);
    },
  },

  'with a dead node, an add and a job count once': { firstNode: 'dead', run: addAndWork },
};
