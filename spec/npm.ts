import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';

const root = fileURLToPath(new URL('..', import.meta.url));

/** Runs npm in its own process group. `ended` turns true once npm and all its descendants have closed their output. */
export function npm(t: ExecutionContext, args: readonly string[], TMPDIR = tmpdir()) {
  const child = spawn('npm', args, {
    cwd: root,
    env: { ...process.env, TMPDIR },
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const running = { child, output: '', ended: false };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      running.output += chunk.toString();
    });
  }
  const closed = once(child, 'close').then(() => {
    running.ended = true;
  });
  t.teardown(async () => {
    if (!t.passed) t.log(running.output);
    if (!running.ended && child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
    await closed;
  });
  return running;
}
