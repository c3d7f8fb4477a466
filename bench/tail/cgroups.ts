/** Limits each server's CPU and memory as a container runtime does, with cgroup v1 or v2. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { eventually } from '../../testbed/cluster/processes.ts';
import { withResource } from '../../testbed/resources.ts';
import { run } from '../peers/servers.ts';

export interface Limits {
  /** Cores per node. */
  readonly cpus?: number;
  /** MiB per node, including its share of the page cache. */
  readonly memory?: number;
  /** The period of the CPU quota in microseconds. With a short one, a node is like a slow machine, and doesn't stall. */
  readonly period?: number;
}

type Controller = 'cpu' | 'memory';

/** A cgroup's directory. */
interface Place {
  readonly version: 1 | 2;
  readonly path: string;
}

/** The period of the CPU quota in Docker and Kubernetes, in microseconds. */
const PERIOD = 100_000;

export class NoCgroups extends Error {
  override readonly name = 'NoCgroups';

  constructor(cause: unknown) {
    const remedy = 'run as root, or with cgroup v2 under `systemd-run --user --scope`';
    super(`--cpus and --memory need permission to create cgroups (${remedy})`, { cause });
  }
}

export function formatLimits({ cpus, memory }: Limits): string[] {
  return [cpus && `${cpus} ${cpus === 1 ? 'core' : 'cores'}`, memory && `${memory} MiB`].flatMap(
    (text) => text || [],
  );
}

/** Finds where this process can add a cgroup with `controller`, without changing an existing one. */
export function parentFor(controller: Controller, self = '/proc/self'): Place {
  const read = (file: string) => readFileSync(join(self, file), 'utf8').trim().split('\n');
  const memberships = read('cgroup').map((line) => /^\d+:([^:]*):(.*)$/.exec(line) ?? []);
  const ofV1 = memberships.find(([, controllers = '']) => controllers.split(',').includes(controller));
  const [, , own] = ofV1 ?? memberships.find(([, controllers]) => controllers === '') ?? [];
  const mount = read('mountinfo').find((line) => {
    const [type, , options = ''] = line.split(' - ')[1]?.split(' ') ?? [];
    return ofV1 ? type === 'cgroup' && options.split(',').includes(controller) : type === 'cgroup2';
  });
  const [, , , root, top] = mount?.split(' ') ?? [];
  if (own === undefined || root === undefined || top === undefined)
    throw new Error(`the ${controller} controller is not mounted`);
  let path = join(top, relative(root, own));
  if (ofV1) return { version: 1, path };
  // In v2, a cgroup that has processes can't pass controllers on to its children, so this is usually an ancestor.
  for (; path.startsWith(top); path = dirname(path)) {
    const enabled = readFileSync(join(path, 'cgroup.subtree_control'), 'utf8').split(/\s/);
    if (enabled.includes(controller)) return { version: 2, path };
  }
  throw new Error(`no cgroup of this process enables the ${controller} controller for its children`);
}

/** The files to write, in order. The kernel has those for swap only if it accounts for swap. */
function settingsOf(
  controller: Controller,
  version: 1 | 2,
  { cpus = 0, memory = 0, period = PERIOD }: Limits,
) {
  const [quota, bytes] = [Math.round(cpus * period), memory * 2 ** 20];
  return {
    cpu: [{ 'cpu.cfs_period_us': period, 'cpu.cfs_quota_us': quota }, { 'cpu.max': `${quota} ${period}` }],
    memory: [
      { 'memory.limit_in_bytes': bytes, 'memory.memsw.limit_in_bytes': bytes },
      { 'memory.max': bytes, 'memory.swap.max': 0 },
    ],
  }[controller][version - 1] as object;
}

/** One server's limits. Without any, it does nothing. */
export class Cgroup {
  /** In v1, each controller has its own directory. */
  readonly #paths = new Set<string>();

  /** Throws NoCgroups. Call `remove` even then. */
  create(name: string, limits: Limits, self?: string): void {
    const controllers: Controller[] = [];
    if (limits.cpus !== undefined) controllers.push('cpu');
    if (limits.memory !== undefined) controllers.push('memory');
    try {
      const parents = controllers.map((controller) => ({ controller, ...parentFor(controller, self) }));
      // In v2, a process has only one cgroup, and the higher parent has both controllers.
      const [shared] = parents.flatMap(({ version, path }) => (version === 2 ? path : [])).sort();
      for (const { controller, version, path: parent } of parents) {
        const path = join((version === 2 && shared) || parent, name);
        mkdirSync(path, { recursive: true });
        this.#paths.add(path);
        for (const [file, value] of Object.entries(settingsOf(controller, version, limits)))
          if (!/memsw|swap/.test(file) || existsSync(join(path, file)))
            writeFileSync(join(path, file), String(value));
      }
    } catch (error) {
      throw new NoCgroups(error);
    }
  }

  /** A shell command that moves the shell here. A node must start here, because it sizes itself by its limits. */
  get enter(): string {
    return ['true', ...[...this.#paths].map((path) => `echo $$ > '${path}/cgroup.procs'`)].join(' && ');
  }

  add(pid: number): void {
    for (const path of this.#paths) writeFileSync(join(path, 'cgroup.procs'), String(pid));
  }

  /** The seconds in whose period the CPU quota ran out. */
  get throttledSeconds(): number {
    return (this.#count('nr_throttled', ['cpu.stat']) * PERIOD) / 1e6;
  }

  /** The number of processes that the kernel has killed for exceeding the memory limit. */
  get kills(): number {
    return this.#count('oom_kill', ['memory.oom_control', 'memory.events']);
  }

  /** A cgroup stays busy for a moment after its last process has exited. */
  async remove(): Promise<void> {
    for (const path of this.#paths)
      await eventually(`${path} is empty`, async () => {
        try {
          rmdirSync(path);
          return true;
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code === 'EBUSY') return null;
          throw error;
        }
      });
  }

  #count(field: string, files: readonly string[]): number {
    const found = [...this.#paths]
      .flatMap((path) => files.map((file) => join(path, file)))
      .filter(existsSync);
    const text = found.map((file) => readFileSync(file, 'utf8')).join('');
    return Number(new RegExp(`^${field} (\\d+)$`, 'm').exec(text)?.[1] ?? 0);
  }
}

/** Runs `use` with a cgroup for each of `count` servers, which must have exited when it returns. */
export function withCgroups<T>(
  count: number,
  limits: Limits,
  use: (cgroups: readonly Cgroup[]) => Promise<T>,
): Promise<T> {
  return withResource(
    Promise.resolve(Array.from({ length: count }, () => new Cgroup())),
    (cgroups) => Promise.all(cgroups.map((cgroup) => cgroup.remove())),
    (cgroups) => {
      for (const [at, cgroup] of cgroups.entries())
        cgroup.create(`quorate-bench-${process.pid}-${at}`, limits);
      return use(cgroups);
    },
  );
}

/** Throws NoCgroups unless this user can apply `limits`. */
export function requireCgroups(limits: Limits): Promise<void> {
  return withCgroups(1, limits, async ([cgroup]) => {
    // Moving a process takes more permissions than creating a cgroup.
    await run('/bin/sh', ['-c', cgroup?.enter ?? '']).catch((error: unknown) => {
      throw new NoCgroups(error);
    });
  });
}
