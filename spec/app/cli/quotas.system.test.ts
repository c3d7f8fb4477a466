/** Idempotency keys, limits, `quorate quota` and `quorate hold`. */

import test from 'ava';
import type { NodeProcess } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { cluster } from '../../shared-cluster.ts';

const [{ node, url }] = cluster.nodes as [NodeProcess];

/** Returns the trimmed output and the exit code of a command whose words are separated by spaces. */
async function run(line: string): Promise<readonly [string, number]> {
  const { output, errors, code } = await quorate(...line.split(' '), '--node', node, '--timeout', '30s');
  return [output.trimEnd() || errors.trimEnd(), code];
}

async function json(line: string) {
  return JSON.parse((await run(`${line} --json`))[0]);
}

const post = (path: string, body: string, headers = {}) =>
  fetch(`${url}/counter/${path}`, { method: 'POST', body, headers }).then((response) => response.text());

test('--key makes add, set and reset safe to run again', async (t) => {
  const commands = {
    'add a 5 --key k1 --retention 10m': '5',
    'set a 7 --key k2': '7',
    'reset a --key k3': '7',
  };
  for (const _attempt of [1, 2]) {
    for (const [line, output] of Object.entries(commands)) t.deepEqual(await run(line), [output, 0], line);
    await post('a', '1');
  }
  t.is(await post('a', '0'), '2');
  t.is(await post('a', '5', { 'Idempotency-Key': 'k1' }), '5', 'HTTP shares the keys');
  const [message, code] = await run('add a 6 --key k1');
  t.regex(message, /already used for a different request/);
  t.is(code, 3);
  t.like(await json('add a 5 --key k1 --limit 99/month'), { value: '5', replayed: true });
  t.like(await json('set a 7 --key k2 --ttl 1h'), { replayed: true });
});

test('add enforces limits, and quota reports them without spending any', async (t) => {
  const limits =
    '--limit 10/1d --limit 9/year --limit 9/month --anchor 31 --zone Europe/Berlin --rate 1/1d --burst 8';
  t.deepEqual(await run(`add b 5 ${limits}`), ['5', 0]);
  t.is((await run(`add b 4 ${limits}`))[1], 2);
  const quota = await json(`quota b ${limits}`);
  t.like(quota, { name: 'b', value: '5', held: '0', remaining: '3' });
  t.like(quota.limits, [{ policy: '1d', used: '5' }, { policy: 'year' }, { policy: 'month' }, { max: '8' }]);
  const reset = new Date(Date.now() + quota.limits[2].resetsInMs - 3_600_000);
  t.regex(
    reset.toLocaleDateString('en-US', { timeZone: 'Europe/Berlin', day: 'numeric' }),
    /^(?:27|28|29|30)$/,
  );
  t.deepEqual(await run('quota b --max 12'), ['7', 0]);
});

test('an invalid limit names its option and changes nothing', async (t) => {
  for (const option of ['--limit 10', '--rate fast', '--burst 5']) {
    const [message, code] = await run(`add c 1 ${option}`);
    t.true(message.includes(option.split(' ')[0] ?? ''), message);
    t.is(code, 1);
  }
  t.is(await post('c', '0'), '0');
});

test('a hold is placed, extended and committed', async (t) => {
  const placed = await json('hold place d job 40 --max 50 --ttl 10m');
  t.like(placed, { name: 'd', id: 'job', status: 'held', amount: '40', value: '0', held: '40' });
  t.is((await run('hold place d other 11 --max 50'))[1], 2);
  const { expiresAt } = await json('hold extend d job --ttl 1h');
  t.true(Date.parse(expiresAt) - Date.parse(placed.expiresAt) > 40 * 60_000);
  t.deepEqual(await run('hold show d job'), [`held 40 until ${expiresAt} (counter: value 0, held 40)`, 0]);
  t.is((await run('hold commit d job 60'))[1], 2);
  t.deepEqual(await run('hold commit d job 60 --force'), ['committed 60 (counter: value 60, held 0)', 0]);
  t.like(await json('hold void d job'), { outcome: 'refused' });
});

test('a hold may be negative, is voided or committed in full, and must exist to be shown', async (t) => {
  await post('e', '9');
  for (const id of ['cart', 'order']) t.is((await run(`hold place e ${id} -3 --min 0`))[1], 0);
  t.like(await json('hold resize e cart -6'), { amount: '-6', held: '-9', revision: 1 });
  t.like(await json('hold resize e cart -3 --revision 7'), { held: '-6', revision: 7 });
  t.deepEqual(await run('hold void e cart'), ['voided -3 (counter: value 9, held -3)', 0]);
  t.deepEqual(await run('hold commit e order'), ['committed -3 (counter: value 6, held 0)', 0]);
  t.deepEqual(await run('hold show e nope'), ['quorate: "e" has no hold with the ID "nope"', 1]);
});
