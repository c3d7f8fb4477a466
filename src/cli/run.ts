/** Runs one node as a process: V8 flags, signals and exit codes. */
import { flushCompileCache } from 'node:module';
import { setFlagsFromString } from 'node:v8';
import type { Command } from 'commander';
import { V8_FLAGS } from '../limits.ts';
import { explain } from '../observe/explain.ts';
import type { Log } from '../observe/log.ts';
import type { Settings } from '../settings.ts';
import { FullDiskError, StoreError, StoreInUseError } from '../store/errors.ts';
import { EXIT_CODES, Failure } from './failure.ts';
import { onStop } from './signals.ts';
import { tellSupervisor } from './supervisor.ts';

const BUG_ADVICE =
  'This is a bug: please report this line, and keep a copy of the data. Then start this node again.';

const SYSTEMD_ADVICE =
  'This node serves, but systemd will end it, as it waits for a word. Install systemd-notify, or set Type=exec.';

/** A mistake in the command line is a failure like any other to a script. */
export function tellMistake(text: string, write: (text: string) => void): void {
  write(text);
  if (process.argv.includes('--json'))
    console.log(JSON.stringify({ outcome: 'not changed', error: text.replace('error: ', '').trim() }));
}

export function runProgram(program: Command): void {
  let isJson = false;
  program.hook('preAction', (_, command) => {
    isJson = command.optsWithGlobals().json === true;
  });
  program.parseAsync().catch((error: unknown) => {
    console.error(`${program.name()}: ${explain(error)}`);
    const outcome = error instanceof Failure ? error.kind : 'not changed';
    if (isJson) console.log(JSON.stringify({ outcome, error: explain(error) }));
    process.exit(EXIT_CODES[outcome]);
  });
}

/** The output cannot be written. A reader that has enough, like `head`, is no failure. */
export function endUnheard(error: NodeJS.ErrnoException): never {
  if (error.code === 'EPIPE') process.exit(0);
  console.error(`quorate: the answer cannot be written: ${error.message}`);
  process.exit(EXIT_CODES.unknown);
}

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
  // Logged only after the signal handlers are set: a reader of this line may send a signal at once.
  log('info', 'started', node.started);
  const untold = await tellSupervisor();
  if (untold !== null) log('warn', 'systemd not told', { reason: untold, advice: SYSTEMD_ADVICE });
  return log;
}
