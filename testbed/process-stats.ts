/** Resource usage of the servers (including their children) and of this process, the load generator. */
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';

/** Microseconds of CPU. */
export interface Cpu {
  readonly servers: number;
  readonly generator: number;
}

/** A clock tick in /proc is 10 ms on every Linux that Node.js supports. */
const US_PER_TICK = 10_000;
/**
 * Indexes into the result of `statOf`: cutime and cstime, those two plus utime and stime, and the scheduling policy.
 */
const ENDED_CHILDREN = [13, 14];
const ALL = [11, 12, ...ENDED_CHILDREN];
export const POLICY = 38;

export function cpuOf(pids: readonly number[]): Cpu {
  const { user, system } = process.cpuUsage();
  // Child processes that generated load have exited by now, so their CPU time is accounted for.
  const ended = ticks(statOf(process.pid), ENDED_CHILDREN) * US_PER_TICK;
  const servers = familyOf(pids).reduce((sum, pid) => sum + ticks(statOf(pid), ALL) * US_PER_TICK, 0);
  return { servers, generator: user + system + ended };
}

/** Lists each thread's state and wait channel, which distinguish a deadlock from a hung disk or a busy loop. */
export function waitsOf(pid: number): string {
  return spawnSync('ps', ['-L', '-o', 'comm,stat,wchan:32', '-p', `${pid}`], { encoding: 'utf8' }).stdout;
}

/** The seconds per core for which the hypervisor has run something else while this machine had work (steal time). */
export function stolenSeconds(): number {
  const steal = Number(readFileSync('/proc/stat', 'utf8').split(/\s+/)[8]);
  return (steal * US_PER_TICK) / 1e6 / cpus().length;
}

/** The resident set size, in bytes. */
export function rssOf(pid: number): number {
  return readNumber(pid, 'status', /^VmRSS:\s+(\d+) kB/m) * 1_024;
}

/** The resident memory that no file backs, in bytes. Unlike the store's mapped pages, the kernel cannot reclaim it. */
export function anonymousOf(pid: number): number {
  return readNumber(pid, 'status', /^RssAnon:\s+(\d+) kB/m) * 1_024;
}

/** The number of open file descriptors. */
export function descriptorsOf(pid: number): number {
  return readdirSync(`/proc/${pid}/fd`).length;
}

/** The unit of `stat.blocks`, in bytes. */
const BLOCK = 512;

/** The disk space that a directory's files occupy, in bytes. A running node may delete one of them at any time. */
export function diskOf(directory: string): number {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  const blocksOf = (file: string) => statSync(join(directory, file), { throwIfNoEntry: false })?.blocks ?? 0;
  return files.reduce((sum, file) => sum + blocksOf(file) * BLOCK, 0);
}

/** The peak resident set size, in bytes. */
export function peakRssOf(pid: number): number {
  return readNumber(pid, 'status', /^VmHWM:\s+(\d+) kB/m) * 1_024;
}

/** The number of bytes that the process has written to disk. */
export function writtenBy(pid: number): number {
  return readNumber(pid, 'io', /^write_bytes: (\d+)/m);
}

/** The number of bytes that the process has read from disk. */
export function readBy(pid: number): number {
  return readNumber(pid, 'io', /^read_bytes: (\d+)/m);
}

/** The bytes in the write calls of all threads but the main one. Unlike `writtenBy`, it doesn't round up to whole folios. */
export function writtenInBackground(pid: number): number {
  const main = readNumber(pid, `task/${pid}/io`, /^wchar: (\d+)/m);
  return readNumber(pid, 'io', /^wchar: (\d+)/m) - main;
}

/** Throws if the value cannot be read, because a default of 0 would meet every target. */
function readNumber(pid: number, file: string, pattern: RegExp): number {
  const [, value] = pattern.exec(readProc(pid, file)) ?? [];
  if (value !== undefined) return Number(value);
  const wanted = `the process must be running as this user, and the kernel must report ${pattern}`;
  throw new Error(`/proc/${pid}/${file} cannot be read: ${wanted}`);
}

function ticks(stat: readonly string[], indexes: readonly number[]): number {
  return indexes.reduce((sum, index) => sum + Number(stat[index] ?? 0), 0);
}

/**
 * The fields of /proc/PID/stat, starting with the third. The second is the command name, which can contain anything.
 */
export function statOf(pid: number): string[] {
  const stat = readProc(pid, 'stat');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** These processes and all their descendants. */
export function familyOf(pids: readonly number[]): number[] {
  const parents = new Map<number, number>();
  for (const name of readdirSync('/proc')) {
    if (/^\d+$/.test(name)) parents.set(Number(name), Number(statOf(Number(name))[1] ?? 0));
  }
  const descends = (pid: number | undefined): boolean =>
    pid !== undefined && pid > 1 && (pids.includes(pid) || descends(parents.get(pid)));
  return [...parents.keys()].filter(descends);
}

/** Returns an empty string if the process has exited or the file is not readable. */
function readProc(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    return '';
  }
}
