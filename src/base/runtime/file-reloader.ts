import { readFile, stat } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Clock, Timer } from '../clock.ts';
import { explain } from '../observe/explain.ts';
import { decodeText, ENCODING_ADVICE } from './text.ts';

/**
 * Applies configuration files again whenever their contents change. It polls and compares contents, because neither
 * file system events nor modification times are reliable: Kubernetes updates a mounted secret by swapping a symlink
 * to a parent directory.
 */
export abstract class FileReloader<Contents> {
  /** The contents in effect. Null makes the next reload apply the files even if they have not changed. */
  protected applied: Contents | null;
  protected readonly clock: Clock;
  #failure: string | null = null;
  #timer: Timer | null = null;

  protected constructor(applied: Contents, clock: Clock) {
    this.clock = clock;
    this.applied = applied;
  }

  /** Whether the last reload found the files missing, unreadable or invalid, so that earlier contents are in effect. */
  get isRejected(): boolean {
    return this.#failure !== null;
  }

  protected abstract read(): Promise<Contents>;

  /** Throws, and changes nothing, if `contents` is invalid. */
  protected abstract apply(contents: Contents): Promise<void> | void;

  /** @param isRepeated The previous reload failed for the same reason. */
  protected abstract onFailure(reason: string, isRepeated: boolean): void;

  /** Never rejects. Invalid files are tried again on the next call. */
  async reload(): Promise<void> {
    try {
      const contents = await this.read();
      if (!isDeepStrictEqual(contents, this.applied)) await this.apply(contents);
      this.applied = contents;
      this.#failure = null;
    } catch (error) {
      const reason = explain(error);
      this.onFailure(reason, reason === this.#failure);
      this.#failure = reason;
    }
  }

  /** Reloads every `intervalMs` until `close`. The timer doesn't keep the process alive. */
  protected poll(intervalMs: number): void {
    this.#timer = this.clock
      .setTimeout(() => this.reload().then(() => this.#timer?.refresh()), intervalMs)
      .unref();
  }

  close(): void {
    this.clock.clear(this.#timer);
    this.#timer = null;
  }
}

/** `what` names its contents in the error. */
export async function readSmallFile(file: string, what: string, maxBytes: number): Promise<string> {
  try {
    const found = await stat(file);
    if (!found.isFile()) throw new Error('it is not a regular file');
    if (found.size > maxBytes) throw new Error(`it is larger than ${maxBytes} bytes`);
    const text = decodeText(await readFile(file));
    if (text === null) throw new Error(`it is not UTF-8. ${ENCODING_ADVICE}`);
    return text;
  } catch (error) {
    // Omit the system call's name. The same problem can surface in a different call next time, and would be logged
    // again.
    const [reason] = explain(error).split(', ');
    throw new Error(`cannot read the ${what} in ${file}: ${reason}`);
  }
}
