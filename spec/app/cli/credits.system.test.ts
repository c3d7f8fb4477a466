/** `quorate credits` and `reset --erase`. */
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { fileWith } from './backups.ts';

const FILE = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 10/month } } }
  paid: { prefix: "paid:", expire: never, history: 3, plans: { pro: { limit: 10/month } } }
  daily: { prefix: "daily:", expire: never, limit: 9/day }
`;

async function start(t: ExecutionContext) {
  const clock = { now: Date.parse('2027-01-15') };
  const { port, service } = await serve(t, { clock });
  service.policies = parsePolicies(FILE);
  const send = async (request: string, body = '') => {
    const [method = '', path = ''] = request.split(' ');
    const { status, text } = await ask(port, method, path, { body });
    t.is(status, 200, `${request}: ${text}`);
    return text;
  };
  const run = (line: string) => quorate(...line.split(' '), '--node', `127.0.0.1:${port}`);
  return { clock, service, send, run };
}

test('quorate credits grants, shows and revokes, and only reset --erase removes credits', async (t) => {
  const { send, run } = await start(t);
  const output = async (line: string) => {
    const { code, output, errors } = await run(`${line} --timeout 1m`);
    return code === 0 ? output.trimEnd() : `${code} ${errors}`;
  };
  const granted = 'granted 50 until 2027-02-01T00:00:00.000Z (credits left: 50)';
  t.is(await output('credits grant api:a pi_1 50 --expires period-end'), granted);
  t.regex(await output('credits grant api:a pi_1 51'), /^3 .*already used for a grant of 50/);
  t.regex(await output('credits grant apples pi_1 5'), /^1 .*no policy/);
  await send('PUT /counter/api:a/credits/pi_2', '7');
  await send('POST /counter/api:a', '30');
  await send('DELETE /counter/api:a');
  const shown = await output('credits show api:a');
  for (const line of [/^Credits left: 37$/m, /^pi_1 .* 50 +20 +0 +0 +30 +2027-02-01/m, /^pi_2 .* 7 +never$/m])
    t.regex(shown, line);
  t.is(await output('credits revoke api:a pi_1 --amount 10'), 'revoked 10 of 50 (credits left: 27)');
  t.is(await output('credits revoke api:a pi_1'), 'revoked 30 of 50 (credits left: 7)');
  await output('reset api:a --erase');
  t.like(JSON.parse(await send('GET /counter/api:a/credits')), { left: '0' });
});

test('after quorate import --overwrite, revoking a later grant takes none of the restored credits', async (t) => {
  const { service, send, run } = await start(t);
  await send('PUT /counter/api:a/credits/before', '50');
  service.cluster.settle();
  const file = await fileWith(t, await send('GET /export'));
  await send('PUT /counter/api:a/credits/after', '20');
  t.like(await run(`import ${file} --overwrite`), { code: 0 });
  t.like(JSON.parse(await send('DELETE /counter/api:a/credits/after')), { revoked: '0', left: '50' });
  t.like(JSON.parse(await send('DELETE /counter/api:a/credits/before')), { revoked: '50', left: '0' });
});
