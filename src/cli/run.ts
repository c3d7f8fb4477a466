/** Runs one node as a process: V8 flags, signals and exit codes. */

import { execFile } from 'node:child_process';
import { flushCompileCache } from 'node:module';
import { setFlagsFromString } from 'node:v8';
import { V8_FLAGS } from '../limits.ts';
import type { RunningNode } from '../node/node.ts';
import { explain } from '../observe/explain.ts';
import type { Log } from '../observe/log.ts';
import type { Settings } from '../settings.ts';
import { FullDiskError, StoreError, StoreInUseError } from '../store/errors.ts';

const BUG_ADVICE =
  'This is a bug: please report this line, and keep a copy of the data. Then start this node again.';

const SYSTEMD_ADVICE =
  'This node serves, but systemd will end it, as it waits for a word. Install systemd-notify, or set Type=exec.';

/** Resolves when the node serves. The process then runs until a signal or a failure ends it. */
export async function runNode(settings: Settings): Promise<Log> {
  for (const flag of V8_FLAGS) setFlagsFromString(flag);
  // Imported late, which makes `--help` and `quorate cluster` three times as fast.
  const [{ createLog }, { startNode }] = await Promise.all([
    import('../observe/log.ts'),
    import('../node/node.ts'),
  ]);
  // By itself Node.js writes its compile cache only at exit, so never for a node that is killed.
  flushCompileCache();
  const log = createLog(settings.logLevel, { id: settings.id });
  // A broken invariant ends the process, because anything it did next could be wrong.
  process.on('uncaughtException', (error) => {
    log('error', 'broken', { reason: explain(error), stack: error.stack, advice: BUG_ADVICE });
    process.exit(70);
  });
  const check = `quorate check ${settings.id} --data ${settings.data}`;
  const diskAdvice = `Check that the disk works and has free space, then start this node again. If that fails: ${check}`;
  const node = await startNode(settings, log).catch((cause: unknown) => {
    const isOther = cause instanceof StoreInUseError || cause instanceof FullDiskError;
    if (!(cause instanceof StoreError) || isOther) throw cause;
    throw new Error(`${explain(cause)}. This tells what to do: ${check}`);
  });
  // Tells `quorate cluster` that this node listens. That process may have ended.
  if (process.connected) process.send?.('listening', () => {});
  superviseNode(node, settings, log, diskAdvice);
  // Logged only after the signal handlers are set: a reader of this line may send a signal at once.
  log('info', 'started', node.started);
  const notifyError = await notifySystemd();
  if (notifyError !== null) log('warn', 'systemd not told', { reason: notifyError, advice: SYSTEMD_ADVICE });
  return log;
}

function superviseNode(node: RunningNode, settings: Settings, log: Log, diskAdvice: string): void {
  let failure: unknown = null;
  let isStopping = false;
  const kill = () => process.kill(process.pid, 'SIGKILL');
  const stop = async () => {
    if (isStopping) return;
    isStopping = true;
    const hasStopped = await node.stop().then(
      () => true,
      (error: unknown) => {
        failure ??= error;
        return false;
      },
    );
    if (failure !== null)
      log('error', 'ended by a failure', { reason: explain(failure), advice: diskAdvice });
    if (hasStopped) process.exit(failure === null ? 0 : 74);
    // process.exit() would wait for the hanging disk.
    kill();
  };
  void node.left.then(() => {
    const advice =
      settings.removedData === 'archive'
        ? `The data directory will be renamed to ${settings.id}.removed. After a restart, this node can be added again.`
        : 'To use this machine as a node again, start it with an empty data directory.';
    log('info', 'removed from the cluster', { advice });
    return stop();
  });
  void node.failed.then((error) => {
    failure = error;
    return stop();
  });
  // A second Ctrl-C may kill the node: everything it has acknowledged is durable.
  onStop(stop, kill);
}

/** Handles the signals that stop a process, whether a shell, a supervisor or npm started it. */

/** SIGHUP: the terminal was closed. */
const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;
/** Milliseconds in which one Ctrl-C can arrive twice: from the terminal, and passed on by npm. */
const DUPLICATE_SIGNAL_MS = 500;
/** Milliseconds between two checks that npm still runs. */
const PARENT_CHECK_INTERVAL_MS = 250;

const { npm_package_name: packageName, npm_lifecycle_event: script = '' } = process.env;
const isScript = packageName === 'quorate' && ['start', 'quorate', 'npx'].includes(script);
const launcher = process.ppid;

// Without a listener, Node.js opens a debugger port on this signal.
process.on('SIGUSR1', () => {});

/** Calls `stop` once, at the first signal. Calls `abort` at a later Ctrl-C. */
export function onStop(stop: () => void, abort: () => void): void {
  let stoppedAt: number | null = null;
  const begin = () => {
    if (stoppedAt !== null) return;
    stoppedAt = performance.now();
    stop();
  };
  for (const signal of SIGNALS) {
    process.on(signal, () => {
      if (signal === 'SIGINT' && stoppedAt !== null && performance.now() - stoppedAt > DUPLICATE_SIGNAL_MS)
        abort();
      else begin();
    });
  }
  // The parent process, `quorate cluster`, has ended.
  process.on('disconnect', begin);
  if (process.send !== undefined && !process.connected) begin();
  // npm passes on only SIGTERM and SIGINT. Another signal ends npm and leaves this process running.
  if (isScript) setInterval(() => process.ppid !== launcher && begin(), PARENT_CHECK_INTERVAL_MS).unref();
}

/** Milliseconds. systemd may be slow to take the message. */
const NOTIFY_TIMEOUT_MS = 10_000;

/**
 * Tells systemd that this node is ready, if systemd waits for that (`Type=notify`). Node.js cannot write to its
 * socket, so this runs `systemd-notify`. Resolves with null, or with the reason of a failure.
 */
function notifySystemd(): Promise<string | null> {
  if (process.env.NOTIFY_SOCKET === undefined) return Promise.resolve(null);
  return new Promise((resolve) => {
    execFile('systemd-notify', ['--ready'], { timeout: NOTIFY_TIMEOUT_MS }, (error) =>
      resolve(error?.message.trim().replaceAll('\n', ': ') ?? null),
    );
  });
}
