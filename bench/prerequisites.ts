import { execFileSync } from 'node:child_process';
import { statfsSync } from 'node:fs';
import { loadavg, tmpdir } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { explain } from '../src/base/observe/explain.ts';
import { missing } from '../testbed/network/network.ts';
import { requireDisk } from '../testbed/resources.ts';
import { findProgram } from './peers/servers.ts';
import { requireDefaultScheduling } from './report/machine.ts';
import { TABLE } from './table/rows.ts';

const FREE_GB = 10;
const IDLE_LOAD = 1;
const IDLE_WAIT_SECONDS = 300;

/** The load average takes a few minutes to fall after a build, a soak or an interrupted run. */
export async function awaitIdle(): Promise<void> {
  for (let waited = 0; waited < IDLE_WAIT_SECONDS && (loadavg()[0] ?? 0) > IDLE_LOAD; waited += 1) {
    if (waited === 0) console.log('waiting for the machine to be idle');
    await pause(1_000);
  }
}

/** Lists what the published run lacks, because a benchmark would only skip it, long after the start. */
export async function missingPrerequisites(): Promise<string[]> {
  const problems: string[] = [];
  const rows = Object.values(TABLE).flatMap((group) => Object.values(group.rows));
  for (const peer of new Set(rows.flatMap((row) => ('peer' in row ? [row.peer] : [])))) {
    const found = await peer.version();
    if ('reason' in found) problems.push(`${peer.name}: ${found.reason} (see bench/peers/README.md)`);
  }
  for (const name of ['chrt', 'unshare'])
    if ((await findProgram(name)) === null) problems.push(`${name}: not on PATH`);
  for (const check of [requireDefaultScheduling, requireDisk]) {
    try {
      await check();
    } catch (error) {
      problems.push(explain(error));
    }
  }
  const reason = missing();
  if (reason !== null) problems.push(`network partitions: ${reason}`);
  if (execFileSync('git', ['status', '--porcelain']).length > 0)
    problems.push('there are uncommitted changes');
  const { bavail, bsize } = statfsSync(tmpdir());
  if (bavail * bsize < FREE_GB * 1e9) problems.push(`${tmpdir()} has less than ${FREE_GB} GB free`);
  const [load = 0] = loadavg();
  if (load > IDLE_LOAD) problems.push(`the machine is not idle: its load average is ${load}`);
  return problems;
}
