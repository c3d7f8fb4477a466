/** The scenarios for the calls beyond adds and jobs. */
import assert from 'node:assert/strict';
import { eventually } from '../../../testbed/cluster/processes.ts';
import type { Command, Reply } from './driver.ts';
import { counted, like, OK, REJECTED, type Run, type Scenario } from './run.ts';

const namesOf = (run: Run, length: number) => Array.from({ length }, (_, at) => `${run.name}${at}`);
const valuesOf = ({ replies }: Reply) => replies?.map(({ outcome, value }) => value ?? outcome);

/** Lists and sums read one node's copy, which can be behind. */
const soon = (run: Run, command: Command, expected: Reply) =>
  eventually(`${command.op} has caught up`, async () => {
    const { value, names } = await run.send(command);
    return (value === expected.value && `${names}` === `${expected.names}`) || null;
  });

export const CALLS: Readonly<Record<string, Scenario>> = {
  'stock is set, reserved, watched and deleted': {
    async run(run) {
      const { name } = run;
      run.network.failNextWrite('response lost', () => run.direct('POST', '', '2'));
      like(await run.send({ op: 'set', name, value: '8' }), OK);
      // The retry of the set must not undo the add that came in between.
      await counted(run, '10');
      await run.direct('PUT', '/holds/cart?min=0&ttl=1h', '-3');
      like(await run.send({ op: 'available', name }), { ...OK, value: '7' });
      const watched = run.send({ op: 'watch', name, until: '7' });
      await run.direct('POST', '/holds/cart/commit');
      like(await watched, OK);
      like(await run.send({ op: 'delete', name }), OK);
      like(await run.send({ op: 'get', name }), { ...OK, value: '0' });
    },
  },

  'many counters are added to, read, listed and summed, once each despite lost responses': {
    async run(run) {
      // More than fit into one batch or one page.
      const names = namesOf(run, 1_050);
      for (const fault of ['response lost', '520', 'cut off'] as const) run.network.failNextWrite(fault);
      const counters = names.map((name, at) => ({ name, amount: `${at + 1}` }));
      const amounts = counters.map(({ amount }) => amount);
      assert.deepEqual(valuesOf(await run.send({ op: 'addMany', counters })), amounts);
      assert.deepEqual(valuesOf(await run.send({ op: 'getMany', names: [...names, run.name] })), [
        ...amounts,
        '0',
      ]);
      await soon(run, { op: 'list', prefix: run.name }, { ...OK, names: names.toSorted() });
      await soon(run, { op: 'sum', prefix: run.name }, { ...OK, value: `${(1_050 * 1_051) / 2}` });
    },
  },

  'each of many adds has its own outcome': {
    async run(run) {
      const [a = '', b = '', c = ''] = namesOf(run, 3);
      like(await run.send({ op: 'add', name: c, amount: '1', key: 'taken' }), OK);
      const counters = [
        { name: a, amount: '5', max: '5' },
        { name: b, amount: '6', max: '5' },
        { name: c, amount: '2', key: 'taken' },
      ];
      const { replies = [] } = await run.send({ op: 'addMany', counters });
      assert.deepEqual(
        replies.map(({ outcome }) => outcome),
        ['ok', 'rejected', 'mismatch'],
      );
      assert.deepEqual(valuesOf(await run.send({ op: 'getMany', names: [a, b, c] })), ['5', '0', '1']);
    },
  },

  'under random faults, each of many adds has the outcome of its counter': {
    faultRate: 0.4,
    async run(run) {
      await run.connect({ timeoutMs: 1_500, attemptTimeoutMs: 300 });
      const names = namesOf(run, 40);
      const outcomes = [];
      for (let from = 0; from < names.length; from += 10) {
        const counters = names.slice(from, from + 10).map((name) => ({ name, amount: '1' }));
        outcomes.push(...((await run.send({ op: 'addMany', counters })).replies ?? []));
      }
      await run.network.heal();
      await run.connect({});
      const values = valuesOf(await run.send({ op: 'getMany', names })) ?? [];
      assert.equal(outcomes.length, names.length);
      for (const [at, { outcome }] of outcomes.entries()) {
        const allowed = outcome === 'ok' ? ['1'] : outcome === 'unknown' ? ['0', '1'] : ['0'];
        assert.ok(allowed.includes(`${values[at]}`), `add ${at} was ${outcome}, and has ${values[at]}`);
      }
    },
  },

  'concurrent adds share requests': {
    async run(run) {
      const commands = namesOf(run, 200).map((name) => ({ op: 'add', name, amount: '1' }) as const);
      assert.deepEqual(valuesOf(await run.send({ op: 'together', commands })), Array(200).fill('1'));
      assert.ok(run.network.batches > 0, 'some were sent in a batch');
    },
  },

  'a customer is put on a plan, blocked and billed, and a repeated change says that it is a replay': {
    async run(run) {
      const name = `plan:${run.name}`;
      const change = { op: 'setPlan', name, plan: 'pro', key: 'upgrade' } as const;
      like(await run.send(change), OK);
      like(await run.send(change), { ...OK, replayed: true });
      // A node may retry internally, which makes even a first response a replay.
      await eventually('a new change is no replay', async () => {
        return (await run.send({ op: 'setPlan', name, plan: 'pro' })).replayed === false || null;
      });
      like(await run.send({ op: 'block', name, id: 'abuse' }), OK);
      like(await run.send({ op: 'add', name, amount: '1' }), { ...REJECTED, code: 'blocked' });
      like(await run.send({ op: 'unblock', name, id: 'abuse' }), OK);
      like(await run.send({ op: 'add', name, amount: '42' }), OK);
      like(await run.send({ op: 'usage', name }), { ...OK, value: '42' });
    },
  },
};
