import type { Socket } from 'node:net';
import type { Client } from '../../service/auth/access.ts';
import type { PreparedCommand } from './actions.ts';
import type { Version } from './reply.ts';

/** The state of one client's connection. */
export interface Session {
  readonly id: number;
  readonly socket: Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress' | 'localPort'>;
  /** By `Clock.monotonic`. */
  readonly connectedAt: number;
  /** Set with CLIENT SETINFO. */
  readonly library: { name: string; version: string };
  /** Null until the client authenticates. */
  client: Client | null;
  version: Version;
  name: string;
  /** After READONLY, reads return this node's local value. */
  readsLocally: boolean;
  /** False after a rejected SELECT. The client may not have noticed, so its commands are meant for another database. */
  hasDatabase: boolean;
  transaction: Transaction | null;
  /** The connection closes after the next reply. */
  isOver: boolean;
}

/** The commands between MULTI and EXEC. */
export interface Transaction {
  readonly commands: PreparedCommand[];
  /** The number of keys in the commands, and their size on the wire in bytes. */
  keys: number;
  size: number;
  /** Their estimated memory, in bytes. */
  bytes: number;
  /** Why EXEC will abort, or null if it won't. */
  failure: string | null;
  /** SELECT 0 is queued. It applies to the commands after it, but to the connection only if EXEC runs. */
  hasDatabase: boolean;
}

/** The state of a new connection, which RESET restores. */
export const DEFAULTS = {
  version: 2,
  name: '',
  readsLocally: false,
  hasDatabase: true,
  transaction: null,
} as const;

let last = 0;

export function createSession(
  client: Client | null,
  socket: Session['socket'],
  connectedAt: number,
): Session {
  last += 1;
  return {
    id: last,
    socket,
    connectedAt,
    library: { name: '', version: '' },
    client,
    ...DEFAULTS,
    isOver: false,
  };
}
