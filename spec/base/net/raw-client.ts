/** A TCP client for tests that send exact bytes. It imports no server, so it is quick to load. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { ExecutionContext } from 'ava';

export interface RawClient {
  write(bytes: string): void;
  /** Half-closes the connection: stops sending, but keeps receiving. */
  endWriting(): void;
  /** Aborts the connection with a TCP reset. */
  reset(): void;
  /** Resolves with all received text as soon as it matches. */
  received(wanted: string | RegExp | ((text: string) => boolean)): Promise<string>;
  /** Resolves with all received text when the server has closed the connection. */
  closed(): Promise<string>;
  /** Whether a reset ended the connection. A reset may discard bytes that were not read yet. */
  wasReset(): boolean;
}

export async function connectRaw(t: ExecutionContext, port: number, host = '127.0.0.1'): Promise<RawClient> {
  const socket = connect({ port, host, allowHalfOpen: true });
  const client = rawClient(t, socket);
  await once(socket, 'connect');
  return client;
}

export function rawClient(t: ExecutionContext, socket: Socket): RawClient {
  t.teardown(() => socket.destroy());
  let text = '';
  let ended = false;
  const watchers = new Set<() => void>();
  const changed = () => {
    for (const watcher of watchers) watcher();
  };
  const whenever = (holds: () => boolean) =>
    new Promise<string>((resolve) => {
      const watcher = () => {
        if (!holds()) return;
        watchers.delete(watcher);
        resolve(text);
      };
      watchers.add(watcher);
      watcher();
    });
  const finished = () => {
    ended = true;
    changed();
  };
  socket.on('data', (chunk) => {
    text += chunk.toString();
    changed();
  });
  socket.on('end', finished).on('close', finished);
  let wasReset = false;
  socket.on('error', () => {
    wasReset = true;
    finished();
  });
  return {
    write: (bytes) => {
      socket.write(Buffer.from(bytes, 'latin1'));
    },
    endWriting: () => {
      socket.end();
    },
    reset: () => {
      socket.resetAndDestroy();
    },
    received: (wanted) =>
      whenever(() => {
        if (typeof wanted === 'function') return wanted(text);
        return typeof wanted === 'string' ? text.includes(wanted) : wanted.test(text);
      }),
    closed: () => whenever(() => ended),
    wasReset: () => wasReset,
  };
}
