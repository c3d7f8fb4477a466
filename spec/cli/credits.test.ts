/** `quorate credits`, `reset --erase` and `usage --retain`. */
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../src/policy/file.ts';
import { ask, serve } from '../http/harness.ts';
import { fileWith } from './backups.ts';
import { quorate } from './quorate.ts';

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
  t.is(
    await output('credits show api:a'),
    'Credits left: 37\nLEFT  EXPIRES\n30    2027-02-01T00:00:00.000Z\n7     never',
  );
  t.is(await output('credits revoke api:a pi_1'), 'revoked 30 of 50 (credits left: 7)');
  await output('reset api:a --erase');
  t.like(JSON.parse(await send('GET /counter/api:a/credits')), { left: '0' });
});

test('quorate usage --retain keeps the open periods of idle, blocked and over-limit customers', async (t) => {
  const { clock, service, send, run } = await start(t);
  service.policies = parsePolicies(FILE.replaceAll('history: 3, ', ''));
  const plans = { idle: {}, blocked: { blocked: true }, over: { limit: '1/month' }, above: { max: 1 } };
  for (const [name, assignment] of Object.entries(plans)) {
    await send(`POST /counter/api:${name}`, '5');
    await send(`PUT /counter/api:${name}/plan`, JSON.stringify(assignment));
  }
  await send('POST /counter/daily:a', '1');
  await send('POST /counter/other?limit=9/day', '1');
  service.policies = parsePolicies(FILE);
  t.regex((await run('usage --prefix api:')).errors, /keep it with: quorate usage --prefix api: --retain\n$/);
  t.like(await run('usage --retain'), {
    code: 0,
    output:
      'Retained the open periods of 4 counters. Skipped 2 counters without a policy that has history.\n',
  });
  t.like(await run('usage --prefix api: --retain --json'), {
    output: '{"retained":0,"skipped":0,"left":0}\n',
  });
  t.is((await run('usage --prefix api:')).errors, '');
  clock.now = Date.parse('2027-02-02');
  const report = await send('GET /usage?ended=2027-01-01..2027-02-01&format=csv');
  t.is(report.match(/^api:\w+,free,month,.*Z,5,0,false,true,5,0,0,true$/gm)?.length, 4, report);
});

test('quorate usage --retain names the counter that it cannot mend, and fails', async (t) => {
  const { service, send, run } = await start(t);
  service.policies = null;
  await send('POST /counter/paid:a?limit=9/month', '5');
  service.policies = parsePolicies(FILE);
  const { code, errors } = await run('usage --prefix paid: --retain');
  t.regex(
    `${code} ${errors}`,
    /^3 quorate: paid:a: .*no assigned plan.*\n.*1 counter may still lose a period/,
  );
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
