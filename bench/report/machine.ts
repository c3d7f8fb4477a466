import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { cpus, release, tmpdir, totalmem, type } from 'node:os';
import { promisify } from 'node:util';
import { POLICY, statOf } from '../../testbed/process-stats.ts';

export interface Machine {
  readonly kernel: string;
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  /** The type of the file system that holds the data. */
  readonly fileSystem: string;
  readonly node: string;
  /** Ends in `+` if the working tree has uncommitted changes. */
  readonly commit: string;
  /** The scheduling policy of the load generator and its children. */
  readonly policy: string;
}

const DEFAULT_POLICY = 'SCHED_OTHER';
/** Indexed by their Linux policy numbers. */
const POLICIES = [
  DEFAULT_POLICY,
  'SCHED_FIFO',
  'SCHED_RR',
  'SCHED_BATCH',
  'SCHED_ISO',
  'SCHED_IDLE',
  'SCHED_DEADLINE',
];

export class SchedulingError extends Error {
  override readonly name = 'UnusualScheduling';
}

/** The load generator and the peers would inherit the policy, and run differently than in real use. */
export function requireDefaultScheduling(policy = policyOf(process.pid)): void {
  if (policy === DEFAULT_POLICY) return;
  const start = 'use a shell with the default policy, or run `chrt --other 0 npm run bench`';
  throw new SchedulingError(`the scheduling policy is ${policy}, but must be ${DEFAULT_POLICY}: ${start}`);
}

export async function describeMachine(): Promise<Machine> {
  const cpu = cpus()[0]?.model ?? 'unknown processor';
  const kernel = `${type()} ${release()}`;
  const [cores, memoryBytes] = [cpus().length, totalmem()];
  return {
    kernel,
    cpu,
    cores,
    memoryBytes,
    fileSystem: fileSystemOf(tmpdir()),
    node: process.version,
    commit: await commit(),
    policy: policyOf(process.pid),
  };
}

function policyOf(pid: number): string {
  const policy = Number(statOf(pid)[POLICY]);
  return POLICIES[policy] ?? `policy ${policy}`;
}

export function formatMachine({
  kernel,
  cpu,
  cores,
  memoryBytes,
  fileSystem,
  node,
  commit,
}: Machine): string {
  const memory = `${(memoryBytes / 2 ** 30).toFixed(1)} GiB`;
  return `${cores} x ${cpu}, ${memory}, ${fileSystem}, ${kernel}, Node.js ${node}, commit ${commit}`;
}

async function commit(): Promise<string> {
  const git = async (...args: string[]) =>
    (await promisify(execFile)('git', args, { cwd: import.meta.dirname })).stdout.trim();
  try {
    const changed = (await git('status', '--porcelain', '--', '../../src', '..')) === '' ? '' : '+';
    return `${(await git('rev-parse', 'HEAD')).slice(0, 12)}${changed}`;
  } catch {
    return 'unknown';
  }
}

/** The file system type of the innermost mount that contains `path`. */
function fileSystemOf(path: string): string {
  try {
    const mounts = readFileSync('/proc/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' '))
      .filter(([, point = '']) => point === '/' || path === point || path.startsWith(`${point}/`))
      .sort(([, a = ''], [, b = '']) => b.length - a.length);
    return mounts[0]?.[2] ?? 'unknown file system';
  } catch {
    return 'unknown file system';
  }
}
