/** Stops every started program: after its use, or when this process is interrupted. */
import { existsSync, statfsSync } from 'node:fs';
import { chmod, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const stops = new Set<() => Promise<void>>();

export class NotStarted extends Error {
  override readonly name = 'NotStarted';
}

/** Runs `use`, then stops the program. After an interrupt, a program that is still starting is stopped once it runs. */
export async function during<R, T>(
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
      throw cause instanceof NotStarted ? cause : new NotStarted('it does not start', { cause });
    });
    return await use(resource);
  } finally {
    await stopOnce();
    stops.delete(stopOnce);
  }
}

/** Stops all programs, the latest first. */
export async function stopAll(): Promise<void> {
  for (const stop of [...stops].reverse()) await stop().catch(() => {});
}

let ending: AbortController | null = null;

/** Signals an interrupt of this process to `use`, which then ends in order with its results so far. */
export async function endingEarly<T>(use: (interrupted: AbortSignal) => Promise<T>): Promise<T> {
  ending = new AbortController();
  try {
    return await use(ending.signal);
  } finally {
    ending = null;
  }
}

/** Signals the interrupt. Returns false if no running bench can end in order, or it was signalled before. */
export function endEarly(): boolean {
  if (ending === null || ending.signal.aborted) return false;
  ending.abort();
  return true;
}

/** The `statfs` types of file systems in memory: tmpfs and ramfs. */
const IN_MEMORY = [0x01021994, 0x858458f6];

export class NoDisk extends Error {
  override readonly name = 'NoDisk';
}

/** Refuses a file system in memory: there, durability `disk` would seem to cost nothing. */
export function demandDisk(directory = tmpdir(), type = statfsSync(directory).type): void {
  if (!IN_MEMORY.includes(type)) return;
  const wanted = 'durability disk needs a directory on a disk: TMPDIR=DIRECTORY npm run bench …';
  throw new NoDisk(`${directory} is in memory, where a flush costs nothing; ${wanted}`);
}

const PREFIX = 'quorate-bench-';

/** Runs `use` with one directory for all temporary files of this process, and removes it afterwards. */
export async function temporary<T>(use: () => Promise<T>): Promise<T> {
  await removeLeftovers();
  const parent = tmpdir();
  const remove = async (directory: string) => {
    process.env.TMPDIR = parent;
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  return during(mkdtemp(join(parent, `${PREFIX}${process.pid}-`)), remove, async (directory) => {
    // Some servers do not run as root, and have to get through to their data.
    await chmod(directory, 0o711);
    process.env.TMPDIR = directory;
    return use();
  });
}

/** Removes the temporary directories of processes that were killed. */
async function removeLeftovers(): Promise<void> {
  for (const name of await readdir(tmpdir())) {
    const pid = name.startsWith(PREFIX) ? name.slice(PREFIX.length).split('-')[0] : undefined;
    if (pid === undefined || existsSync(`/proc/${pid}`)) continue;
    await rm(join(tmpdir(), name), { recursive: true, force: true });
  }
}
