/** An archive in a directory, which is usually mounted from another machine. */
import { constants } from 'node:fs';
import { access, chmod, mkdir, open, readdir, realpath, rename, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { type Clock, SYSTEM_CLOCK } from '../../../base/clock.ts';
import { PRIVATE_MODE } from '../../../base/runtime/private-file.ts';
import { syncDirectory, Watchdog } from '../../../consensus/index.ts';
import { type Archive, type FolderContents, NotMounted } from './archive.ts';

/** An operation that takes longer than this fails. */
const TIMEOUT_MS = 20_000;
/** A file is flushed in steps of this size. One large flush could time out, or delay the journal's if they share a disk. */
const BYTES_PER_FLUSH = 4_194_304;
/** The files in a store's folder that are being written. The names are fixed, so the next file replaces what a crash has left. */
const PARTS = ['upload.part', 'upload-2.part'];
const MODES = { location: 0o700, folder: 0o770, sharedFile: 0o660 };
/** Files are private, unless the operator has given the location to a group with this bit, for nodes whose user IDs differ. */
const SETGID = 0o2000;

export class DirectoryArchive implements Archive {
  mountPoint: string | undefined;
  readonly #root: string;
  readonly #freeParts = [...PARTS];
  readonly #watchdog: Watchdog;
  /** Settles once the last operation has really ended, even if it has timed out before. */
  #idle: Promise<unknown> = Promise.resolve();
  /** Set from a timeout until that operation ends. */
  #hang: Error | null = null;

  constructor(directory: string, clock: Clock = SYSTEM_CLOCK) {
    this.#root = resolve(directory);
    this.#watchdog = new Watchdog(TIMEOUT_MS, clock, () => {
      this.#hang ??= new Error(`${this.#root} has not responded for ${TIMEOUT_MS / 1_000} s`);
      return this.#hang;
    });
  }

  /** It doesn't create the parent too, because a missing one is more likely a typo, or a file system that isn't mounted. */
  prepare(): Promise<void> {
    return this.#run(async () => {
      await this.#expectMount();
      await mkdir(this.#root, MODES.location).then(
        () => syncDirectory(dirname(this.#root)),
        unless('EEXIST'),
      );
      await access(`${this.#root}/.`, constants.R_OK | constants.W_OK);
    });
  }

  sharesFileSystemWith(paths: readonly string[]): Promise<boolean> {
    return this.#run(async () => {
      const { dev } = await stat(this.#root);
      for (const path of paths) if ((await stat(path)).dev === dev) return true;
      return false;
    });
  }

  async list(folder: string): Promise<FolderContents> {
    const directory = join(this.#root, folder);
    const reading = this.#run(() => readdir(directory, { withFileTypes: true }));
    const found = (await (folder === '' ? reading : reading.catch(unless('ENOENT')))) ?? [];
    const files = [];
    for (const { name } of found.filter((one) => one.isFile())) {
      // Its node may have just pruned or renamed it.
      const stats = await this.#run(() => stat(join(directory, name))).catch(unless('ENOENT'));
      if (stats !== undefined)
        files.push({ name, size: stats.size, tag: `${stats.mtimeMs} ${stats.ctimeMs}` });
    }
    // Otherwise the files on a volume that was just unmounted would count as lost.
    if (this.mountPoint !== undefined) await this.#run(() => this.#expectMount());
    return { folders: found.filter((one) => one.isDirectory()).map(({ name }) => name), files };
  }

  async put(path: string, content: Readable): Promise<void> {
    const target = join(this.#root, path);
    const [chain, store] = [dirname(target), dirname(dirname(target))];
    const name = this.#freeParts.shift();
    if (name === undefined) throw new Error(`${this.#root} is still busy with earlier files`);
    const part = join(store, name);
    try {
      await this.#createFolder(store);
      await this.#write(part, content);
      await this.#createFolder(chain);
      await this.#run(() => rename(part, target).then(() => syncDirectory(chain)));
    } catch (error) {
      // On a full disk, this frees the space for the next attempt.
      await this.#run(() => rm(part, { force: true })).catch(() => {});
      throw error;
    } finally {
      this.#freeParts.unshift(name);
    }
  }

  read(path: string, position: number, length: number): Promise<Uint8Array> {
    return this.#run(async () => {
      const file = await open(join(this.#root, path));
      const { buffer, bytesRead } = await file
        .read({ buffer: Buffer.allocUnsafe(length), position })
        .finally(() => file.close());
      return buffer.subarray(0, bytesRead);
    });
  }

  /** Also deletes the folder of the chain once it is empty. */
  delete(path: string): Promise<void> {
    const file = join(this.#root, path);
    return this.#run(async () => {
      await rm(file, { force: true });
      await rmdir(dirname(file)).catch(() => {});
    });
  }

  close(): void {
    this.#watchdog.stop();
  }

  #createFolder(folder: string): Promise<void> {
    return this.#run(async () => {
      await this.#expectMount();
      await mkdir(folder, MODES.folder).then(() => syncDirectory(dirname(folder)), unless('EEXIST'));
    });
  }

  /** An empty mount point takes files like any other directory. A device's number changes with each mount, but its path doesn't. */
  async #expectMount(): Promise<void> {
    const [expected, found] = [this.mountPoint, await mountPointOf(this.#root)];
    if (expected !== undefined && expected !== found && expected.startsWith(join(found, '/')))
      throw new NotMounted(
        `${expected} is not mounted, so ${this.#root} is not where the earlier backups are`,
      );
    this.mountPoint = found;
  }

  async #write(path: string, content: AsyncIterable<Buffer>): Promise<void> {
    const isShared = ((await this.#run(() => stat(this.#root))).mode & SETGID) !== 0;
    // A file that a crash has left would keep its mode.
    if (!isShared) await this.#run(() => chmod(path, PRIVATE_MODE).catch(() => {}));
    const file = await this.#run(() => open(path, 'w', isShared ? MODES.sharedFile : PRIVATE_MODE));
    try {
      let unflushed = 0;
      for await (const chunk of content) {
        await this.#run(() => file.appendFile(chunk));
        unflushed += chunk.length;
        if (unflushed < BYTES_PER_FLUSH) continue;
        unflushed = 0;
        await this.#run(() => file.datasync());
      }
      await this.#run(() => file.sync());
    } finally {
      this.#idle = this.#idle.then(() => file.close()).catch(() => {});
    }
  }

  /**
   * Runs one operation at a time, and none while an earlier one hangs. A mount whose server is gone blocks a thread for each
   * call, and the journal needs the same four threads of Node.js for its flushes.
   */
  #run<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#hang !== null) return Promise.reject(this.#hang);
    const result = this.#idle.then(operation);
    const recover = () => {
      this.#hang = null;
    };
    this.#idle = result.then(recover, recover);
    return this.#watchdog.guard(result);
  }
}

/** The top directory of the file system that has `path`, or that would have it if it were created. */
async function mountPointOf(path: string): Promise<string> {
  let at = await realpath(path).catch(unless('ENOENT'));
  if (at === undefined) return mountPointOf(dirname(path));
  const { dev } = await stat(at);
  while (at !== dirname(at) && (await stat(dirname(at))).dev === dev) at = dirname(at);
  return at;
}

/** A handler that ignores the errors with this code, and rethrows all others. */
function unless(code: string) {
  return (error: NodeJS.ErrnoException): undefined => {
    if (error.code !== code) throw error;
  };
}
