/**
 * Applications in Python, PHP and Go. Each program takes a library, a port, a limit and a window as arguments, and prints
 * a title. For each line `request KEY` or `other KEY`, it then prints `true`, `false` or an error.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { CONCURRENCY, type Start, WINDOW_SECONDS } from './checks.ts';
import type { Library, Verdict } from './library.ts';

async function launch([program = '', ...args]: readonly string[], port: number, limit: number) {
  const child = spawn(program, [...args, ...[port, limit, WINDOW_SECONDS].map(String)], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const next = async (): Promise<string> =>
    (await lines.next()).value ?? Promise.reject(new Error(`${program} exited`));
  return {
    title: await next(),
    /** Concurrent calls may get each other's replies, which doesn't change the totals. */
    async call(line: string): Promise<boolean> {
      child.stdin.write(`${line}\n`);
      const reply = await next();
      if (reply !== 'true' && reply !== 'false') throw new Error(reply);
      return reply === 'true';
    },
    close() {
      child.kill();
      return closed;
    },
  };
}

type Process = Awaited<ReturnType<typeof launch>>;

/** `workers` is the number of processes per instance. */
async function library(
  command: readonly string[],
  expected: Verdict,
  workers: number,
  port: number,
): Promise<Library> {
  const probe = await launch(command, port, 1);
  await probe.close();
  const start: Start = async (port, limit) => {
    const pool = await Promise.all(Array.from({ length: workers }, () => launch(command, port, limit)));
    let sent = 0;
    return {
      request: (key) => (pool[sent++ % workers] as Process).call(`request ${key}`),
      close: () => Promise.all(pool.map(({ close }) => close())),
    };
  };
  const otherCalls = async (port: number, key: string) => {
    const { call, close } = await launch(command, port, 10);
    await call(`other ${key}`).finally(close);
  };
  return { name: probe.title, expected, start, otherCalls };
}

const PYTHON: Readonly<Record<string, Verdict>> = {
  'fixed-window': 'works',
  'moving-window': 'reports errors',
  'sliding-window-counter': 'reports errors',
  'flask-limiter': 'works',
  'django-redis': 'works',
  django: 'works',
};

export function python(interpreter: string, port: number): Promise<Library[]> {
  const command = [interpreter, `${import.meta.dirname}/app.py`];
  return Promise.all(
    Object.entries(PYTHON).map(([name, expected]) => library([...command, name], expected, 1, port)),
  );
}

const PHP: Readonly<Record<string, Verdict>> = {
  laravel: 'works',
  'laravel-predis': 'works',
  'laravel-throttle': 'reports errors',
  symfony: 'limits nothing',
};

export function php(autoloader: string, port: number): Promise<Library[]> {
  const command = ['php', `${import.meta.dirname}/app.php`, autoloader];
  const libraries = Object.entries(PHP).map(async ([name, expected]) => ({
    // PHP handles one request per process.
    ...(await library([...command, name], expected, expected === 'works' ? CONCURRENCY / 3 : 1, port)),
    // If a request's INCRBY returns 1 although another request created the key, Laravel sets the count back to 1.
    racesOnFirstRequest: name.startsWith('laravel'),
  }));
  return Promise.all(libraries);
}

export function go(program: string, port: number): Promise<Library[]> {
  return Promise.all([
    library([program, 'throttled'], 'works', 1, port),
    library([program, 'redis_rate'], 'reports errors', 1, port),
  ]);
}
