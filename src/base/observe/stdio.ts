/**
 * Keeps a reader of stdout or stderr that has stopped reading from stopping this process.
 *
 * Node.js blocks on a terminal after Ctrl-S. On a full pipe, it either blocks or buffers without a bound, and it discards that
 * buffer at exit. Writing from another thread is no remedy, because `process.exit()` waits for all threads.
 */
import { writeSync } from 'node:fs';

/** The output that is kept while stdout or stderr is blocked, how often it is retried, and how long it may delay an exit. */
export const MAX_STDIO_BYTES = 1_048_576;
const STDIO_RETRY_INTERVAL_MS = 20;
const STDIO_EXIT_TIMEOUT_MS = 1_000;

type Stdio = NodeJS.WriteStream & {
  readonly fd: number;
  /** Node.js has no public way to set O_NONBLOCK. A regular file has no handle. */
  readonly _handle?: { setBlocking?(isBlocking: boolean): void } | null;
};

class Backlog {
  readonly #stream: Stdio;
  readonly #onDropped: (lines: number) => void;
  /** The rest of the line that is being written. Dropping it would garble the output. */
  #current = Buffer.alloc(0);
  readonly #lines: string[] = [];
  #bytes = 0;
  #dropped = 0;
  #retry: NodeJS.Timeout | undefined;

  constructor(stream: Stdio, onDropped: (lines: number) => void) {
    this.#stream = stream;
    this.#onDropped = onDropped;
  }

  get #isEmpty(): boolean {
    return this.#current.length === 0 && this.#lines.length === 0;
  }

  add(line: string): void {
    this.#lines.push(line);
    this.#bytes += Buffer.byteLength(line);
    this.#write();
    // Drop the oldest lines, because the newest would explain an exit.
    for (; this.#bytes > MAX_STDIO_BYTES; this.#dropped += 1) this.#take();
    if (!this.#isEmpty) this.#retry ??= setInterval(() => this.flush(), STDIO_RETRY_INTERVAL_MS).unref();
  }

  /** Writes as much as the reader accepts now, and returns whether that was everything. */
  flush(): boolean {
    this.#write();
    const dropped = this.#dropped;
    if (this.#isEmpty && dropped > 0) {
      this.#dropped = 0;
      this.#onDropped(dropped);
    }
    if (!this.#isEmpty) return false;
    clearInterval(this.#retry);
    this.#retry = undefined;
    return true;
  }

  #take(): string {
    const line = this.#lines.shift() ?? '';
    this.#bytes -= Buffer.byteLength(line);
    return line;
  }

  #write(): void {
    const { fd, isTTY, _handle: handle } = this.#stream;
    // Processes that share a pipe share this flag, and clear it when they start or exit.
    handle?.setBlocking?.(false);
    while (!this.#isEmpty) {
      if (this.#current.length === 0) this.#current = Buffer.from(this.#take());
      try {
        this.#current = this.#current.subarray(writeSync(fd, this.#current));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'EAGAIN') break;
        // The reader is gone or the disk is full, which is no reason to stop.
        this.#current = Buffer.alloc(0);
      }
    }
    // Other programs on a terminal expect it to block.
    if (isTTY) handle?.setBlocking?.(true);
  }
}

const backlogs: Backlog[] = [];

/**
 * Makes all writes to `stream` return at once and never fail, including those of `console` and Node.js's warnings. They stay
 * synchronous while the reader keeps up. If lines had to be dropped, `onDropped` is called once the reader has caught up.
 */
export function makeNonBlocking(stream: Stdio, onDropped = (_lines: number) => {}): void {
  const backlog = new Backlog(stream, onDropped);
  if (backlogs.push(backlog) === 1) process.on('exit', drainStdio);
  stream._write = (chunk, _encoding, done) => {
    backlog.add(String(chunk));
    done();
  };
}

/** Blocks until the readers have caught up, for at most STDIO_EXIT_TIMEOUT_MS. It also runs at exit. */
export function drainStdio(): void {
  const deadline = performance.now() + STDIO_EXIT_TIMEOUT_MS;
  while (backlogs.map((backlog) => backlog.flush()).includes(false) && performance.now() < deadline)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
}
