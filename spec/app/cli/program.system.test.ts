import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { BUILD } from '../../../src/base/observe/build.ts';
import { MALLOC_SETTINGS } from '../../../src/base/runtime/node-command.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { eventually, freePorts, NodeProcess } from '../../../testbed/cluster/processes.ts';

async function run(args: readonly string[], environment: Readonly<Record<string, string>> = {}) {
  const child = spawn(process.execPath, [LAUNCHER, ...args], { env: { ...process.env, ...environment } });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  const [code] = await once(child, 'close');
  return { code: Number(code), output };
}

test('the shell launchers pass MALLOC_SETTINGS to Node.js', async (t) => {
  for (const path of ['../../../bin/quorate', '../../../challenge-skel/challenge/bin/challenge-executable']) {
    const text = await readFile(new URL(path, import.meta.url), 'utf8');
    for (const [name, value] of Object.entries(MALLOC_SETTINGS))
      t.true(text.includes(` ${name}="\${${name}:-${value}}"`), path);
    t.regex(text, /ulimit -v.*\n +set -- --disable-wasm-trap-handler /, path);
  }
});

test('--version prints the version, and start --help lists options with their environment variables', async (t) => {
  t.deepEqual(await run(['--version']), { code: 0, output: `${BUILD.version}\n` });
  const { code, output } = await run(['start', '--help']);
  t.is(code, 0);
  for (const flag of [
    'listen',
    'advertise',
    'data',
    'durability',
    'minority',
    'commit-timeout',
    'read-timeout',
    'peer-timeout',
    'log-level',
  ]) {
    t.true(output.includes(`--${flag}`), flag);
    t.true(output.includes(`QUORATE_${flag.toUpperCase().replace('-', '_')}`), flag);
  }
});

const rejected: readonly [
  args: readonly string[],
  environment: Readonly<Record<string, string>>,
  message: RegExp,
][] = [
  [['start'], {}, /missing required argument 'id'/],
  [['start', '../1'], {}, /Expected 1 to 64 letters, digits/],
  [['start', '1', '2'], {}, /too many arguments/],
  [['start', '1', '--listen', '7777'], {}, /Expected an address and a port, such as 0\.0\.0\.0:7777/],
  [['start', '1', '--listen', '127.0.0.1:70000'], {}, /Expected an address and a port/],
  [['start', '1', '--advertise', 'db example'], {}, /is not an IP address or a host name/],
  [['start', '1', '--durability', 'none'], {}, /Allowed choices are disk, process/],
  [
    ['start', '1'],
    { QUORATE_DURABILITY: 'none' },
    /from env 'QUORATE_DURABILITY'.*Allowed choices are disk, process/,
  ],
  [['start', '1', '--minority', 'maybe'], {}, /Allowed choices are accept, reject/],
  [['start', '1', '--commit-timeout', '1'], {}, /Expected a duration from 10ms to 10m, such as 500ms/],
  [['start', '1'], { QUORATE_READ_TIMEOUT: '1h' }, /QUORATE_READ_TIMEOUT.*Expected a duration/],
  [['start', '1', '--data', ''], {}, /Expected the path of a directory/],
  [['start', '1', '--log-level', 'all'], {}, /Allowed choices are error, warn, info, debug/],
  [['start', '1', '--fast'], {}, /unknown option '--fast'/],
  [
    ['start', '1'],
    { QUORATE_POLICY: 'a.yaml' },
    /QUORATE_POLICY is not a setting\. Rename it to QUORATE_POLICIES,/,
  ],
  [['get', 'a', '--json'], { QUORATE_NODE: 'db' }, /"outcome":"not changed".*Rename it to QUORATE_NODES,/],
  [['start', '1'], { QUORATE_DURABILITY: 'disk\r' }, /QUORATE_DURABILITY ends in a carriage return/],
  [['start', '1', '--data', 'data\r'], {}, /an argument ends in a carriage return/],
  [['start', '1'], { QUORATE_BACKUP: 'true' }, /For a directory of that name, write \.\/true/],
  [['cluster'], { QUORATE_TOKENS: 'tokens.json' }, /neither tokens nor TLS\. Unset QUORATE_TOKENS,/],
  [['cluster', '--nodes', '0'], {}, /Expected a number from 1 to 128/],
  [['stop'], {}, /unknown command 'stop'/],
];

for (const [args, environment, message] of rejected) {
  test(`rejects invalid usage: ${JSON.stringify(environment)} quorate ${args.join(' ').replace('\r', '\\r')}`, async (t) => {
    const { code, output } = await run(args, environment);
    t.not(code, 0);
    t.regex(output, message);
  });
}

async function temporary(t: ExecutionContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-cli-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

test('a second process cannot use the same data directory, and SIGTERM or SIGINT stops the first with exit code 0', async (t) => {
  const data = await temporary(t);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, data, []);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start();
  const { code, output } = await run(['start', '1', '--data', data, '--listen', '127.0.0.1:0']);
  t.not(code, 0);
  t.regex(output, /another process is using this data directory/);
  t.true(output.includes(join(data, '1')));
  t.is(await node.stop('SIGTERM'), 0);
  await node.start();
  t.is(await node.stop('SIGINT'), 0);
});

test('a node waits for its predecessor to release the data directory', async (t) => {
  const data = await temporary(t);
  const [port = 0] = await freePorts(1);
  const [first, second] = [new NodeProcess('1', port, data, []), new NodeProcess('1', port, data, [])];
  t.teardown(() => Promise.all([first.stop('SIGKILL'), second.stop('SIGKILL')]).then(() => {}));
  await first.start();
  await first.request('POST', '/config', JSON.stringify({ actors: [first.node] }));
  await first.request('POST', '/counter/a', '3');
  const started = second.start();
  await eventually('the second process is waiting', async () =>
    second.log.includes('waiting for another') ? true : null,
  );
  t.is(await first.stop('SIGTERM'), 0);
  await started;
  await second.ready();
  t.is((await second.request('GET', '/counter/a/consistent_value')).body, '3');
});

test('two IDs with the same --data have separate data', async (t) => {
  const data = await temporary(t);
  const ports = await freePorts(2);
  const nodes = ports.map((port, index) => new NodeProcess(String(index + 1), port, data, []));
  t.teardown(async () => {
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  });
  await Promise.all(nodes.map((node) => node.start()));
  for (const node of nodes) await node.request('POST', '/config', JSON.stringify({ actors: [node.node] }));
  t.is((await nodes[0]?.request('POST', '/counter/a', '1'))?.body, '1');
  t.is((await nodes[1]?.request('GET', '/counter/a/consistent_value'))?.body, '0');
  t.deepEqual((await readdir(data)).sort(), ['1', '2']);
});

test('the error for a port in use names the port', async (t) => {
  const data = await temporary(t);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, data, []);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start();
  const { code, output } = await run(['start', '2', '--data', data, '--listen', `127.0.0.1:${port}`]);
  t.not(code, 0);
  t.regex(output, new RegExp(`cannot listen on 127\\.0\\.0\\.1, port ${port}`));
});

test('QUORATE_BACKUP=off turns backups off, and creates no directory', async (t) => {
  const data = await temporary(t);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, data, []);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start(`cd '${data}' && export QUORATE_BACKUP=off QUORATE_TRACE=False`);
  await node.request('POST', '/config', JSON.stringify({ actors: [node.node] }));
  t.is((await node.request('POST', '/counter/a', '1')).status, 200);
  await node.stop('SIGTERM');
  t.regex(node.log, /backups disabled/);
  t.deepEqual(await readdir(data), ['1']);
});
