import { execFile } from 'node:child_process';

/** Milliseconds. The node serves no requests before `chrt` has ended. */
const WITHIN_MS = 1_000;

/**
 * Moves this process to SCHED_BATCH (sched(7)). A message that arrives then does not interrupt the running
 * process, often another node or a client that is about to send more. Node.js has no call for it, so this
 * runs `chrt`. Resolves with null, or with the reason of a failure, after which the node works but is slower
 * under load.
 */
export function scheduleAsBatch(): Promise<string | null> {
  const flags = ['--batch', '--all-tasks', '--pid', '0', String(process.pid)];
  return new Promise((resolve) => {
    execFile('chrt', flags, { timeout: WITHIN_MS, killSignal: 'SIGKILL' }, (error) =>
      resolve(error?.message ?? null),
    );
  });
}
