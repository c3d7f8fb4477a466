import { execFile } from 'node:child_process';

/** Milliseconds. systemd may be slow to take the message. */
const WITHIN_MS = 10_000;

/**
 * Tells systemd that this node is ready, if systemd waits for that (`Type=notify`). Node.js cannot write to its
 * socket, so this runs `systemd-notify`. Resolves with null, or with the reason of a failure.
 */
export function tellSupervisor(): Promise<string | null> {
  if (process.env.NOTIFY_SOCKET === undefined) return Promise.resolve(null);
  return new Promise((resolve) => {
    execFile('systemd-notify', ['--ready'], { timeout: WITHIN_MS }, (error) =>
      resolve(error?.message.trim().replaceAll('\n', ': ') ?? null),
    );
  });
}
