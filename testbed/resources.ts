/** Makes sure that every process and directory is cleaned up after use, or when this process is interrupted. */
import { existsSync, statfsSync } from 'node:fs';
import { chmod, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const stops = new Set<() => Promise<void>>();

export class NotStarted extends Error {
  override readonly name = 'NotStarted';
}

/**
 * Runs `use` with the resource, then stops it. After an interrupt, a resource that is still starting is stopped once it
 * is up.
 */
export async function withResource<R, T>(
  starting: Promise<R>,
  stop: (resource: R) => unknown,
  use: (resource: R) => Promise<T>,
): Promise<T> {
  let stopping: Promise<void> | null = null;
  const stopOnce = () => {
    stopping ??= starting.then(
      async (resource) => void (await stop(resource)),
      () => {},
    );
    return stopping;
  };
  stops.add(stopOnce);
  try {
    const resource = await starting.catch((cause: unknown) => {
      throw cause instanceof NotStarted ? cause : new NotStarted('failed to start', { cause });
    });
    return await use(resource);
  } finally {
    await stopOnce();
    stops.delete(stopOnce);
  }
}

/** Whether `stopAll` was called. A resource that starts later would be left behind. */
export let isStopping = false;

/** Stops all resources, newest first. */
export async function stopAll(): Promise<void> {
  isStopping = true;
  for (const stop of [...stops].reverse()) await stop().catch(() => {});
}

let running: AbortController | null = null;

/** Passes interrupts to `use` as an abort signal, so that it can finish gracefully with partial results. */
export async function interruptible<T>(use: (interrupted: AbortSignal) => Promise<T>): Promise<T> {
  running = new AbortController();
  try {
    return await use(running.signal);
  } finally {
    running = null;
  }
}

/** Aborts the running `interruptible` call. Returns false if there is none, or it was already aborted. */
export function interrupt(): boolean {
  if (running === null || running.signal.aborted) return false;
  running.abort();
  return true;
}

/** The `statfs` types of the in-memory file systems tmpfs and ramfs. */
const IN_MEMORY = [0x01021994, 0x858458f6];

export class NoDisk extends Error {
  override readonly name = 'NoDisk';
}

/** Rejects an in-memory file system, on which durability `disk` would appear to be free. */
export function requireDisk(directory = tmpdir(), type = statfsSync(directory).type): void {
  if (!IN_MEMORY.includes(type)) return;
  const wanted = 'durability disk requires a real disk: TMPDIR=DIRECTORY npm run bench …';
  throw new NoDisk(`${directory} is in memory, where flushes are free; ${wanted}`);
}

const PREFIX = 'quorate-bench-';

/** Points TMPDIR at a new directory while `use` runs, and removes it afterward. */
export async function withTemporaryDirectory<T>(use: () => Promise<T>): Promise<T> {
  await removeLeftovers();
  const parent = tmpdir();
  const remove = async (directory: string) => {
    process.env.TMPDIR = parent;
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  return withResource(mkdtemp(join(parent, `${PREFIX}${process.pid}-`)), remove, async (directory) => {
    // Some servers drop root privileges, and must still be able to reach their data.
    await chmod(directory, 0o711);
    process.env.TMPDIR = directory;
    return use();
  });
}

/** Removes the temporary directories that killed runs have left behind. */
async function removeLeftovers(): Promise<void> {
  for (const name of await readdir(tmpdir())) {
    const pid = name.startsWith(PREFIX) ? name.slice(PREFIX.length).split('-')[0] : undefined;
    if (pid === undefined || existsSync(`/proc/${pid}`)) continue;
    await rm(join(tmpdir(), name), { recursive: true, force: true });
  }
}
