import type { Client } from '../auth/access.ts';
import type { Prepared } from './actions.ts';
import type { Version } from './reply.ts';

/** The state of one client's connection. */
export interface Session {
  readonly id: number;
  /** Null: it has to show a token first. */
  client: Client | null;
  version: Version;
  name: string;
  /** After READONLY, reads answer the value that this node knows. */
  readsLocally: boolean;
  transaction: Transaction | null;
  /** The connection closes with the next reply. */
  isOver: boolean;
}

/** The commands between MULTI and EXEC. */
export interface Transaction {
  readonly commands: Prepared[];
  /** The keys that they name, and their size in bytes as sent. */
  keys: number;
  size: number;
  /** Their estimated memory, in bytes. */
  bytes: number;
  /** A command was refused: EXEC does nothing. */
  isBroken: boolean;
}

let last = 0;

export function createSession(client: Client | null): Session {
  last += 1;
  return { id: last, client, version: 2, name: '', readsLocally: false, transaction: null, isOver: false };
}
