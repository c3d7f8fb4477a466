import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';

/** The number of cores that this process may use, which is a fraction under some CPU quotas. Tests pass another `root`. */
export function availableCores(root = '/'): number {
  return Math.min(availableParallelism(), quotaOfCgroupV1(root));
}

/** In Node.js 26.15, `availableParallelism` misses this quota. */
function quotaOfCgroupV1(root: string): number {
  try {
    const memberships = readFileSync(join(root, 'proc/self/cgroup'), 'utf8');
    const [, path] = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(memberships) ?? [];
    if (path === undefined) return Infinity;
    const mount = join(root, 'sys/fs/cgroup/cpu');
    // Docker mounts only the container's own cgroup.
    const own = existsSync(join(mount, path)) ? join(mount, path) : mount;
    const read = (name: string) => Number(readFileSync(join(own, `cpu.cfs_${name}_us`), 'utf8'));
    const cores = read('quota') / read('period');
    return cores > 0 ? cores : Infinity;
  } catch {
    return Infinity;
  }
}
