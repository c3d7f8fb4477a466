/** Handles the signals that stop a process, whether a shell, a supervisor or npm started it. */

/** SIGHUP: the terminal was closed. */
const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;
/** Milliseconds in which one Ctrl-C can arrive twice: from the terminal, and passed on by npm. */
const ECHO_MS = 500;
/** Milliseconds between two checks that npm still runs. */
const LOOK_EVERY_MS = 250;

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
      if (signal === 'SIGINT' && stoppedAt !== null && performance.now() - stoppedAt > ECHO_MS) abort();
      else begin();
    });
  }
  // The parent process, `quorate cluster`, has ended.
  process.on('disconnect', begin);
  if (process.send !== undefined && !process.connected) begin();
  // npm passes on only SIGTERM and SIGINT. Another signal ends npm and leaves this process running.
  if (isScript) setInterval(() => process.ppid !== launcher && begin(), LOOK_EVERY_MS).unref();
}
