/** Who can reach a node. Each machine is a network namespace, so its port 7777 is free. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { INVITATION_PATH } from '../../src/consensus/transport/peer-routes.ts';
import { LAUNCHER } from '../../testbed/built.ts';
import { eventually } from '../../testbed/cluster/processes.ts';
import { missing, Network } from '../../testbed/network/network.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing, unless } from '../needs.ts';

const onMachines = needing(unless(missing()), test);
const network = new Network(3);
const ADDRESSES = [1, 2, 3].map((n) => network.address(n));
const [FIRST = '', SECOND = ''] = ADDRESSES;

test.before(async () => {
  if (missing() !== null) return;
  await network.create();
  for (const n of [1, 2, 3])
    await promisify(execFile)('nsenter', [
      `--net=${network.namespace(n)}`,
      ...'ip link set lo up'.split(' '),
    ]);
});

type Variables = Readonly<Record<string, string>>;

/** Runs commands on the machines, which share a working directory. */
async function machines(t: ExecutionContext) {
  const cwd = await temporaryDirectory(t);
  const nodes: ChildProcess[] = [];
  const stop = () => Promise.all(nodes.splice(0).map((node) => node.kill('SIGKILL') && once(node, 'close')));
  t.teardown(stop);
  const argsOf = (n: number, script: string) => [
    `--net=${network.namespace(n)}`,
    ...['sh', '-ec', `quorate() { "$0" '${LAUNCHER}' "$@"; }\n${script}`, process.execPath],
  ];
  const optionsOf = (variables: Variables) => ({ cwd, env: { ...process.env, ...variables } });
  const run = (n: number, script: string, variables: Variables = {}) =>
    promisify(execFile)('nsenter', argsOf(n, script), optionsOf(variables)).then(
      (result) => ({ ...result, code: 0 }),
      (failure: { code: number; stdout: string; stderr: string }) => failure,
    );
  /** Resolves with the log, once the node has started. */
  const start = (n: number, flags = '', variables: Variables = {}) => {
    const script = `exec "$0" '${LAUNCHER}' start ${n} ${flags}`;
    const node = spawn('nsenter', argsOf(n, script), optionsOf(variables));
    nodes.push(node);
    let log = '';
    node.stderr.on('data', (chunk) => (log += chunk));
    return eventually(`node ${n} starts`, async () => {
      if (node.exitCode !== null) throw new Error(log);
      return log.includes('backups disabled') ? log : null;
    });
  };
  return { cwd, run, start, stop };
}

/** The status of an increment from this process, which is on none of the machines, or the error's code. */
function increment(host: string, headers = {}): Promise<number | string> {
  return fetch(`http://${host}:7777/counter/a`, { method: 'POST', body: '1', headers }).then(
    ({ status }) => status,
    (error) => error.cause.code,
  );
}

onMachines('default nodes listen on loopback, and every way to join them says so', async (t) => {
  const { run, start } = await machines(t);
  const [log = ''] = await Promise.all([start(1), start(2, '', { QUORATE_OPEN: 'false' }), start(3)]);
  t.regex(log, /listening on loopback only/);
  for (const address of ADDRESSES) t.is(await increment(address), 'ECONNREFUSED');

  const all = ADDRESSES.join(' ');
  const local = await run(1, `quorate members add ${all}`);
  t.regex(local.stderr, /listens only on 127\.0\.0\.1:7777, where other machines.*--tokens.*--open/);
  const why = /A node listens only on loopback, unless .*--tokens.*--open/;
  for (const nodes of [SECOND, ADDRESSES.join()])
    t.regex((await run(1, `quorate members add ${all} --node ${nodes}`)).stderr, why);
  t.is((await run(1, 'quorate members add 127.0.0.1')).code, 0);
  t.regex((await run(1, `quorate members add ${SECOND}`)).stderr, why);
});

onMachines('a node without tokens does not start on another address, for any protocol', async (t) => {
  const { cwd, run } = await machines(t);
  for (const [flags, variables, message] of [
    ['--listen 0.0.0.0:7777', {}, /serving HTTP on 0\.0\.0\.0:7777 would let other machines/],
    [`--listen ${FIRST}:7777 --secret secret`, {}, /serving HTTP on 10\./],
    [`--advertise ${FIRST}`, {}, /serving HTTP on \[::\]:7777/],
    ['', { QUORATE_REDIS: '[::]:6379', QUORATE_OPEN: 'no' }, /serving Redis on \[::\]:6379 would/],
    ['--grpc 0.0.0.0:8081', { QUORATE_OPEN: '' }, /serving gRPC on 0\.0\.0\.0:8081 would/],
    ['', { QUORATE_OPEN: 'perhaps' }, /QUORATE_OPEN must be true or false/],
    ['--open --tokens tokens.json', {}, /--tokens requires --secret or --tls-ca.*urandom/s],
  ] as const) {
    const { code, stderr } = await run(1, `quorate start 1 ${flags}`, variables);
    t.is(code, 1);
    t.regex(stderr, message);
  }
  t.deepEqual(await readdir(cwd), []);
});

onMachines('the commands that a node prints secure a cluster on three machines', async (t) => {
  const { run, start } = await machines(t);
  const { stderr } = await run(1, 'quorate start 1 --listen 0.0.0.0:7777');
  const printed = stderr.match(/^ {2}\S.*/gm) ?? [];
  const flags = printed.pop();
  const token = (await run(1, printed.join('\n'))).stdout.trim();
  await Promise.all([1, 2, 3].map((n) => start(n, flags)));
  const added = await run(1, `quorate members add ${ADDRESSES.join(' ')}`, { QUORATE_TOKEN: token });
  t.is(added.code, 0, added.stderr);
  t.is(await increment(SECOND), 401);
  const authorization = `Bearer ${token}`;
  t.truthy(
    await eventually('a write', async () => (await increment(SECOND, { authorization })) === 200 || null),
  );
  t.is((await fetch(`http://${SECOND}:7777${INVITATION_PATH}`, { method: 'POST', body: '{}' })).status, 403);
});

onMachines('--open and its variable serve other machines, with a warning', async (t) => {
  const { run, start } = await machines(t);
  const logs = await Promise.all([start(1, '--open'), start(2, '', { QUORATE_OPEN: 'true' })]);
  for (const log of logs) t.regex(log, /authentication disabled/);
  t.is((await run(1, `quorate members add ${FIRST} ${SECOND}`)).code, 0);
  t.truthy(await eventually('a write', async () => (await increment(SECOND)) === 200 || null));
});

onMachines('a member that other machines know does not fall back to loopback', async (t) => {
  const { run, start, stop } = await machines(t);
  await start(1, '--open');
  t.is((await run(1, `quorate members add ${FIRST}`)).code, 0);
  await stop();
  await t.throwsAsync(start(1), { message: /without tokens, serving HTTP.*quorate tokens add.*--open/s });
});
