/**
 * Runs the examples in the docs as a reader would: in a fresh shell that has nothing but PATH, against real nodes. Only the
 * port numbers are replaced.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../src/counter/policy/file.ts';
import { LAUNCHER } from '../testbed/built.ts';
import { freePorts, PATIENT_PEER_TIMEOUT, ProcessCluster } from '../testbed/cluster/processes.ts';
import { PYTHON, PYTHON_SETUP } from './client/toolchains.ts';
import { temporaryDirectory } from './consensus/store/temporary.ts';
import { blocksOf, sessionOf } from './markdown.ts';
import { needing, programs } from './needs.ts';

const root = join(import.meta.dirname, '..');
const read = (path: string) => readFileSync(join(root, path), 'utf8');

const cluster = await ProcessCluster.start(1, ['--policies', join(root, 'examples/policies.yaml')]);
test.after.always(() => cluster.dispose());
const portOf = ({ nodes }: ProcessCluster) => Number(new URL(nodes[0]?.url ?? '').port);
const clusterPort = portOf(cluster);

const shellTest = needing(programs('curl'), test);

const PORTS = ['7777', '7778', '7779', '6379', '8080', '8081', '8082'];

/** Replaces the documented PORTS, in that order. */
function withPorts(markdown: string, ports: readonly number[]): string {
  return markdown.replace(/\b(?:777[789]|6379|808[012])\b/g, (port) => `${ports[PORTS.indexOf(port)]}`);
}

/** Starts a program in its own process group, so that the teardown also kills the nodes that it leaves running. */
function start(t: ExecutionContext, command: string, args: readonly string[], cwd: string) {
  const env = { PATH: `${dirname(process.execPath)}:${process.env.PATH}` };
  const child = spawn(command, args, { cwd, env, detached: true });
  child.stdin.end();
  const errors = text(child.stderr);
  t.teardown(async () => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
    } catch {
      // All of its processes have exited.
    }
    if (!t.passed) t.log(await errors);
  });
  return { output: text(child.stdout), exitCode: once(child, 'exit').then(([code]) => code) };
}

/** Starts a script in a directory that stands in for a clone. It stops at a failed command or an undefined variable. */
async function startShell(t: ExecutionContext, script: string, directory?: string) {
  const clone = directory ?? (await temporaryDirectory(t));
  await mkdir(join(clone, 'bin'));
  const launcher = `#!/bin/sh\nexport QUORATE_PEER_TIMEOUT=${PATIENT_PEER_TIMEOUT}\nexec '${process.execPath}' '${LAUNCHER}' "$@"\n`;
  await writeFile(join(clone, 'bin/quorate'), launcher, { mode: 0o755 });
  return start(t, 'sh', ['-euc', script], clone);
}

/** Runs the `console` blocks in one shell, and compares the whole session with the documented one. */
async function checkSession(t: ExecutionContext, markdown: string) {
  const { script, session } = sessionOf(markdown);
  const { output, exitCode } = await startShell(t, script);
  if (t.is(await exitCode, 0)) t.is(await output, session);
}

/** Each section of these pages is a session of its own. */
const GUIDES = ['docs/build/counters.md', 'docs/build/retries.md', 'docs/build/holds.md'];

test('no example is in a kind of code block that these tests would miss', (t) => {
  const expected = {
    'docs/build/counters.md': ['console'],
    'docs/build/holds.md': ['console'],
    // The text is pseudocode for the session before it.
    'docs/build/retries.md': ['console', 'text'],
    // spec/client/package.system.test.ts checks the shell commands, which install the client.
    'docs/start/tutorial.md': ['yaml', 'console', 'sh', 'js'],
    'docs/build/invoices.md': ['console'],
    // spec/billing/stripe.system.test.ts runs these.
    'docs/build/stripe.md': ['yaml', 'ts'],
    // Those are fragments. spec/client/jobs.system.test.ts follows their advice.
    'clients/js/README.md': ['sh', 'js', 'ts'],
  };
  for (const [path, tags] of Object.entries(expected))
    t.deepEqual([...new Set(read(path).match(/(?<=^```)\w+/gm))], tags, path);
});

for (const path of GUIDES) {
  const sections = read(path).split(/^###? /m);
  for (const section of sections.filter((one) => one.includes('```console')))
    shellTest(`"${section.split('\n')[0]}" in ${path} prints what the docs say (needs curl)`, (t) =>
      checkSession(t, withPorts(section, Array(3).fill(clusterPort))),
    );
}

shellTest('the example in the README loses nothing with a killed node (needs curl)', async (t) => {
  const three = await ProcessCluster.start(3);
  t.teardown(() => three.dispose());
  const ports = three.nodes.map(({ url }) => Number(new URL(url).port));
  await checkSession(t, withPorts(read('README.md'), ports).replace('PID', `${three.nodes[0]?.pid}`));
});

shellTest('the tutorial prints what the docs say (needs curl)', async (t) => {
  const [parent, [appPort, ...ports]] = [await temporaryDirectory(t), await freePorts(4)];
  const tutorial = withPorts(read('docs/start/tutorial.md'), ports).replace(/\b3000\b/g, `${appPort}`);
  const [clone, project] = [join(parent, 'quorate'), join(parent, 'tutorial-app')];
  await Promise.all([mkdir(clone), mkdir(project)]);
  await writeFile(join(clone, 'plans.yaml'), blocksOf(tutorial, 'yaml').join(''));

  // spec/client/package.system.test.ts installs the client.
  const app = blocksOf(tutorial, 'js')
    .join('')
    .replace("'express'", `'${import.meta.resolve('express')}'`)
    .replace("'quorate-client'", `'${import.meta.resolve('../clients/js/src/quorate.ts')}'`);
  await writeFile(join(project, 'app.mjs'), app);

  // The app commits a charge after it has responded. A reader can't type fast enough to upgrade the customer in between,
  // which would make the new allowance pay instead of the credit.
  const value = `curl -s http://127.0.0.1:${ports[0]}/counter/api:acme/consistent_value`;
  const { script, session } = sessionOf(tutorial);
  const patient = script.replace(
    /^bin\/quorate plan set/m,
    (upgrade) => `for i in $(seq 600); do [ "$(${value})" = 101 ] && break; sleep 0.1; done\n${upgrade}`,
  );
  const { output, exitCode } = await startShell(t, patient, clone);
  if (t.is(await exitCode, 0)) t.is(await output, session);
});

const stackTest = needing({ Python: PYTHON !== null, ...programs('nginx') }, shellTest);

stackTest(
  'the walk-through from sign-up to invoice prints what the docs say (needs curl, nginx and Python)',
  async (t) => {
    const [clone, ports] = [await temporaryDirectory(t), await freePorts(PORTS.length)];
    for (const directory of ['examples/saas', 'examples/python']) {
      await mkdir(join(clone, directory), { recursive: true });
      for (const file of (await readdir(join(root, directory))).filter((name) => name !== '__pycache__'))
        await writeFile(join(clone, directory, file), withPorts(read(join(directory, file)), ports));
    }
    const { script, session } = sessionOf(withPorts(read('docs/build/invoices.md'), ports));
    const nodes = ports.slice(0, 3).map((port) => `http://127.0.0.1:${port}`);
    // The output goes to a file, because a process that a failed script leaves behind would keep a pipe open.
    const setup = `exec > output; export TMPDIR="$PWD" QUORATE_NODES=${nodes}; ${PYTHON_SETUP}`;
    const exitCode = await (await startShell(t, `${setup}\n${script}\nwait`, clone)).exitCode;
    const expected = session.split('\n');
    const printed = readFileSync(join(clone, 'output'), 'utf8')
      .split(/\r?\n/)
      .map((line, index) => {
        const pattern = expected[index]?.split('…').map(RegExp.escape).join('.*');
        return new RegExp(`^${pattern}$`).test(line) ? expected[index] : line;
      });
    t.is(printed.join('\n'), session);
    t.is(exitCode, 0);
  },
);

test('the policy files in docs/build/plans.md are valid', (t) => {
  for (const block of blocksOf(read('docs/build/plans.md'), 'yaml')) t.notThrows(() => parsePolicies(block));
});

test('each program in clients/js/README.md prints what its comments say', async (t) => {
  const blocks = blocksOf(withPorts(read('clients/js/README.md'), Array(3).fill(clusterPort)), 'js');
  // spec/client/package.system.test.ts runs the program that needs TLS, and the shell commands.
  // spec/client/billing/javascript.system.test.ts runs the server.
  for (const block of blocks.filter((one) => !/https:\/\/|app\.listen/.test(one))) {
    const program = `process.env.QUORATE_NODES = '127.0.0.1:${clusterPort}';\n${block}`.replace(
      /'quorate-client(?:\/([\w-]+))?'/g,
      (_, entry = 'quorate') => `'./clients/js/src/${entry}.ts'`,
    );
    const expected = [...block.matchAll(/console\.log\(.*; \/\/ (.*\n)/g)].map(([, line]) => line).join('');
    const { output, exitCode } = start(t, process.execPath, ['--input-type=module', '--eval', program], root);
    t.deepEqual([await exitCode, await output], [0, expected]);
  }
});
