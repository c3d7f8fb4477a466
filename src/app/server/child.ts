/** The program that runs the nodes for an application that can't run them itself. parent.ts starts it. */
import { rmSync } from 'node:fs';
import { type ChildMessage, decodeArgument, encodeError, type ParentMessage } from './messages.ts';
import type { LogEntry, Server, ServerOptions } from './types.ts';

/** The log entries that this process queues for a blocked application. Further ones are dropped. */
const MAX_UNSENT_LOG_ENTRIES = 10_000;

let server: Server | undefined;
let temporary: string | undefined;
let unsent = 0;

function report(message: ChildMessage): void {
  unsent += 1;
  // The callback also receives the error if the parent is gone.
  process.send?.(message, () => {
    unsent -= 1;
  });
}

function onLog(entry: LogEntry): void {
  if (unsent < MAX_UNSENT_LOG_ENTRIES) report({ type: 'log', entry });
}

async function run(call: ParentMessage): Promise<unknown> {
  switch (call.method) {
    case 'start': {
      // Imported here, so that the parent learns why LMDB failed to load.
      const { startServer } = await import('./embedded.ts');
      server = await startServer(decodeArgument(call.options, onLog) as ServerOptions, (directory) => {
        temporary = directory;
      });
      return server;
    }
    case 'advanceTime':
      return server?.advanceTime(decodeArgument(call.byOrTo, onLog) as string);
    case 'stopNode':
      return server?.nodes[call.index]?.stop();
    case 'stop':
      return server?.stop();
  }
}

/** Ends at once, like nodes inside the parent would, so that its successor finds the ports and the data directory free. */
function end(): void {
  try {
    if (temporary !== undefined) rmSync(temporary, { recursive: true, force: true, maxRetries: 3 });
  } finally {
    process.kill(process.pid, 'SIGKILL');
  }
}

// Terminals and supervisors signal the whole process group, but the application may need its nodes while it shuts down.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {});
// The kernel closes the channel however the parent ends, which may have happened while this module was loading.
process.on('disconnect', end);
if (!process.connected) end();
process.on('message', ({ id, call }: { id: number; call: ParentMessage }) => {
  run(call).then(
    (value) => report({ type: 'result', id, value }),
    (error) => report({ type: 'error', id, error: encodeError(error) }),
  );
});
