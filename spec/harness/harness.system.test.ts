import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { artifact } from '../../testbed/built.ts';
import { eventually } from '../../testbed/cluster/processes.ts';
import { missing } from '../../testbed/network/network.ts';
import { fullTest } from '../extent.ts';
import { needing, unless } from '../needs.ts';
import { SEED } from '../seed.ts';
import { missedExpectations, show } from './report.ts';
import { type RunOptions, runScenario } from './run.ts';
import { scenarioNamed, scenarios } from './scenarios/index.ts';

const run = promisify(execFile);

/** The most informative short scenarios. They run here at a reduced time scale. */
const SCENARIOS = ['majority-minority', 'feed'];
const SHORTENED = 0.4;

/** Ends while a deployment is up. A client that ran once the deployment's route is gone would send its requests by the default route. */
const ENDING = `
  import { existsSync, writeSync } from 'node:fs';
  import { cleanUpOnInterrupt } from '${import.meta.resolve('./command.ts')}';
  import { Deployment } from '${import.meta.resolve('./deployment.ts')}';
  const [, tarball, ending] = process.argv;
  cleanUpOnInterrupt();
  const deployment = await Deployment.create(tarball, 1);
  await deployment.instances[0].start();
  writeSync(1, 'started\\n');
  if (ending === 'crash') throw new Error('as intended');
  process.kill(process.pid, 'SIGTERM');
  while (existsSync('/sys/class/net/q' + process.pid)) await new Promise(setImmediate);
  writeSync(1, 'still running\\n');
`;

const reason = missing();

test('every scenario has a unique name and a description', (t) => {
  t.is(new Set(scenarios.map(({ name }) => name)).size, scenarios.length);
  for (const { goal } of scenarios) t.true(goal.length > 60);
  t.throws(() => scenarioNamed('no-such'), { message: /unknown scenario no-such; expected one of smoke, / });
});

if (reason !== null) {
  needing(unless(reason), test)('the artifact in network namespaces', () => {});
} else {
  let directory = '';
  let archive = '';
  test.before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'quorate-artifact-'));
    archive = await artifact();
  });
  test.after.always(() => rm(directory, { recursive: true, force: true }));

  const options = (): RunOptions => ({
    tarball: archive,
    seed: SEED,
    cut: 'drop',
    scale: SHORTENED,
  });

  for (const name of SCENARIOS) {
    test(`the artifact in network namespaces: ${name}`, async (t) => {
      const report = await runScenario(scenarioNamed(name), options());
      t.log(show(report));
      // Timing depends on what else the machine is doing, so it is logged but not asserted.
      for (const missed of missedExpectations(report)) t.log(`slow: ${missed}`);
      if (report.violations.length > 0) t.log(report.logs.join('\n'));
      t.deepEqual(report.violations, []);
      t.true((report.counts['increment counted'] ?? 0) > 0);
      const cutOff = report.availability.filter(({ side }) => side === 'minority');
      for (const { outcomes } of cutOff) t.is(outcomes.counted ?? 0, 0, 'a minority must not return 200');
      t.deepEqual(await leftovers(), []);
    });
  }

  fullTest('a failing scenario cleans up after itself', async (t) => {
    const failing = {
      ...scenarioNamed('smoke'),
      nodes: 3,
      run: () => Promise.reject(new Error('as intended')),
    };
    await t.throwsAsync(runScenario(failing, options()), { message: 'as intended' });
    t.deepEqual(await leftovers(), []);
  });

  for (const [ending, code] of Object.entries({ interrupt: 130, crash: 1 })) {
    fullTest(`no client outlives its network, and nothing is left behind: ${ending}`, async (t) => {
      const child = spawn(process.execPath, ['--input-type=module', '-e', ENDING, archive, ending]);
      const [output, [exitCode]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
      t.deepEqual([output, exitCode], ['started\n', code]);
      t.deepEqual(await leftovers(child.pid), []);
    });
  }

  fullTest('an interrupted harness cleans up after itself', async (t) => {
    const { tarball } = options();
    const main = fileURLToPath(new URL('main.ts', import.meta.url));
    const results = join(directory, 'results.jsonl');
    const args = [main, 'smoke', '--tarball', tarball, '--results', results];
    const harness = spawn(process.execPath, args, { stdio: 'ignore' });
    await eventually('the harness has created its network', async () =>
      (await leftovers(harness.pid)).some((name) => name.endsWith('-5')) ? true : null,
    );
    harness.kill('SIGTERM');
    const [code] = await once(harness, 'exit');
    t.is(code, 130);
    t.deepEqual(await leftovers(harness.pid), []);
  });
}

/** The network namespaces, links and directories that a process has left behind. */
async function leftovers(pid = process.pid): Promise<string[]> {
  const { stdout: namespaces } = await run('ip', ['netns', 'list']);
  const { stdout: links } = await run('ip', ['-oneline', 'link']);
  const directories = await readdir(tmpdir());
  return [
    ...namespaces
      .split('\n')
      .map((line) => line.split(' ')[0] ?? '')
      .filter((line) => line.startsWith(`quorate-${pid}-`)),
    ...links.split('\n').filter((line) => line.includes(` q${pid}@`)),
    ...directories.filter((name) => name.startsWith(`quorate-harness-${pid}-`)),
  ];
}
