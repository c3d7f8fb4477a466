/** Evicts the nodes' data files from the page cache every second, on a thread of its own so that no request is late. */
import { once } from 'node:events';
import { fstatSync, openSync, readFileSync, realpathSync } from 'node:fs';
import { parentPort, Worker, workerData } from 'node:worker_threads';
import { withResource } from '../../testbed/resources.ts';
import { loadLibc } from '../load/libc.ts';

const [MADV_PAGEOUT, POSIX_FADV_DONTNEED] = [21, 4];
/** One call covers less than 2 GiB, and holds the lock of the node's address space, so it should be short. */
const STEP_BYTES = 2n ** 24n;

interface Mapped {
  readonly pid: number;
  readonly file: string;
}

/** Calls `use` after the first eviction. */
export function withEviction<T>(files: readonly Mapped[], use: () => Promise<T>): Promise<T> {
  const worker = new Worker(import.meta.filename, { workerData: files });
  const failed = once(worker, 'error');
  return withResource(
    once(worker, 'message'),
    () => worker.terminate(),
    () => Promise.race([use(), failed.then(([error]) => Promise.reject(error))]),
  );
}

async function evictor({ pid, file }: Mapped): Promise<() => void> {
  const libc = await loadLibc();
  const [node, descriptor, path] = [
    libc.functions.pidfd_open(pid, 0),
    openSync(file, 'r'),
    realpathSync(file),
  ];
  const maps = readFileSync(`/proc/${pid}/maps`, 'utf8')
    .split('\n')
    .filter((line) => line.endsWith(path))
    .map((line) => line.split(/[- ]/, 2).map((hex) => BigInt(`0x${hex}`)));
  if (maps.length === 0) throw new Error(`process ${pid} has not mapped ${path}`);
  return () => {
    const { size } = fstatSync(descriptor, { bigint: true });
    // fadvise skips mapped pages, and madvise skips the others.
    for (const [start = 0n, end = 0n] of maps) {
      for (let at = start; at < end && at < start + size; at += STEP_BYTES) {
        const range = BigUint64Array.of(at, end - at < STEP_BYTES ? end - at : STEP_BYTES);
        if (libc.functions.process_madvise(node, Buffer.from(range.buffer), 1n, MADV_PAGEOUT, 0) < 0n)
          throw new Error(
            `cannot evict the pages of process ${pid}: it must be running, and this requires root`,
          );
      }
    }
    libc.functions.posix_fadvise(descriptor, 0n, 0n, POSIX_FADV_DONTNEED);
  };
}

if (import.meta.main) {
  const evictors = await Promise.all((workerData as readonly Mapped[]).map(evictor));
  const evictAll = () => {
    for (const evict of evictors) evict();
  };
  evictAll();
  setInterval(evictAll, 1_000);
  parentPort?.postMessage('evicted');
}
