/** Lists what publish.sh lacks, because a benchmark would only skip it, an hour into the run. Takes the baseline's commit. */
import { execFileSync } from 'node:child_process';
import { statfsSync } from 'node:fs';
import { loadavg, tmpdir } from 'node:os';
import { hasCommit } from '../spec/check-out.ts';
import { GATEWAYS } from '../spec/gateways/recipes.ts';
import { missing } from '../spec/harness/network.ts';
import { explain } from '../src/observe/explain.ts';
import { postgresql } from './peers/postgresql.ts';
import { durableRedis, durableValkey } from './peers/redis.ts';
import { findProgram } from './peers/servers.ts';
import { requireDefaultScheduling } from './report/machine.ts';
import { requireDisk } from './resources.ts';

const FREE_GB = 10;
const IDLE_LOAD = 1;

const [baseline = ''] = process.argv.slice(2);

function lacks(problem: string): void {
  console.error(problem);
  process.exitCode = 1;
}

for (const peer of [durableRedis, durableValkey, postgresql]) {
  const found = await peer.version();
  if ('reason' in found) lacks(`${peer.name}: ${found.reason} (see bench/peers/README.md)`);
}

const variables: Record<string, string> = { 'redis-benchmark': 'REDIS_BENCHMARK', h2load: 'H2LOAD' };
const gateways = GATEWAYS.map(({ name }) => name.toLowerCase());
for (const name of [...Object.keys(variables), ...gateways, 'curl', 'chrt', 'tc', 'unshare'])
  if ((await findProgram(name, variables[name] ?? '')) === null) lacks(`${name}: not on PATH`);

for (const check of [requireDefaultScheduling, requireDisk]) {
  try {
    check();
  } catch (error) {
    lacks(explain(error));
  }
}

const reason = missing();
if (reason !== null) lacks(`the harness: ${reason}`);
if (!hasCommit(baseline)) lacks(`the git history lacks the baseline ${baseline}`);
if (execFileSync('git', ['status', '--porcelain']).length > 0) lacks('there are uncommitted changes');
const { bavail, bsize } = statfsSync(tmpdir());
if (bavail * bsize < FREE_GB * 1e9) lacks(`${tmpdir()} has less than ${FREE_GB} GB free`);
const [load = 0] = loadavg();
if (load > IDLE_LOAD) lacks(`the machine is not idle: its load average is ${load}`);
