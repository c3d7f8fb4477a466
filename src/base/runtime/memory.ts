/** The memory that this process may use, and how a node divides it. */

import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import type { Clock } from '../clock.ts';
import {
  MAX_CLIENTS,
  MAX_GRPC_BUFFERED_BYTES,
  MAX_HTTP_BUFFERED_BYTES,
  MAX_REDIS_CLIENTS_BYTES,
  MAX_SCRIPT_HEAP_BYTES,
  MAX_WAITING,
  MIN_MEMORY_BYTES,
} from '../limits.ts';
import type { Log } from '../observe/log.ts';

/** The sources that a script thread keeps. Beyond that, it starts over with none. */
export const MAX_THREAD_SCRIPT_BYTES = 4_194_304;
/** The heap of the thread that parses the policy file. */
const POLICIES_PARSE_HEAP_MB = 1_024;
/** The measured memory of an idle connection: one that node:http has served, one for gRPC, and what TLS adds to either. */
const CONNECTION_BYTES = { http: 16_384, grpc: 28_672, tls: 49_152 } as const;
/** Once the batches that are partly parsed have this many bytes, others wait. Parsing makes them about 16 times as large. */
export const MAX_PARSING_BYTES = 4_194_304;
/**
 * A node collects all garbage once it is within `headroomBytes` of its limit, which also covers the kernel's own memory, if it has
 * grown by `minGrowthBytes` since the last time. It checks as soon as `bytesPerMs` could get it there, but at most every `intervalMs`.
 */
export const MEMORY_GUARD = {
  headroomBytes: 40e6,
  minGrowthBytes: 8e6,
  bytesPerMs: 1e6,
  intervalMs: 50,
} as const;

const MIB = 1_048_576;
/** What a node needs before any budget: Node.js, the program and its heap. */
const BASE_BYTES = 128 * MIB;
/** From this limit on, every budget has its full size. */
const AMPLE_BYTES = 1_024 * MIB;
/** Both journal files are also in the page cache, and their rows in memtables. */
const JOURNAL_SHARE = 3 / 32;
const YOUNG_SHARE = 1 / 7;
const [CHANGED_ROWS_SHARE, MAX_CHANGED_ROWS_BYTES] = [1 / 48, 10 * MIB];
const CONNECTIONS_SHARE = 1 / 2;
/** From 512 MiB on, this covers both script threads and a full script cache. */
const LUA_SHARE = 1 / 8;

/**
 * The container's limit in bytes, or the machine's memory if that is less. `process.constrainedMemory()` is 0 if the limit is
 * unknown, but a number near 2^63 or 2^64 if there is none.
 */
export function memoryLimit(constrained = process.constrainedMemory(), total = totalmem()): number {
  return Math.min(constrained || Infinity, total);
}

/** Divides `limit` bytes. Each budget grows in proportion to what the base leaves, up to its maximum. */
export function budgetsFor(limit: number) {
  const spare = Math.max(limit, MIN_MEMORY_BYTES) - BASE_BYTES;
  const scaled = (max: number) => Math.floor(max * Math.min(1, spare / (AMPLE_BYTES - BASE_BYTES)));
  const parserMib = (bytes: number) => Math.min(POLICIES_PARSE_HEAP_MB, Math.floor(bytes / MIB));
  return {
    limit,
    /** Of each file. The store has its own maximum. */
    journalBytes: MIB * Math.floor((JOURNAL_SHARE * spare) / MIB),
    /** V8's young generation, which grows by doubling. */
    youngBytes: YOUNG_SHARE * spare,
    /** Waiting requests, and as many counters in flight. */
    requests: scaled(MAX_WAITING),
    /** What open connections take even if they are idle. */
    connectionBytes: CONNECTIONS_SHARE * spare,
    httpBytes: scaled(MAX_HTTP_BUFFERED_BYTES),
    parsingBytes: scaled(MAX_PARSING_BYTES),
    redisBytes: scaled(MAX_REDIS_CLIENTS_BYTES),
    grpcBytes: scaled(MAX_GRPC_BUFFERED_BYTES),
    scriptHeapBytes: scaled(MAX_SCRIPT_HEAP_BYTES),
    /** The sources that each script thread keeps. */
    threadScriptBytes: scaled(MAX_THREAD_SCRIPT_BYTES),
    /** The script threads and the script cache, which don't scale. If memory is short, what they take beyond this comes out of `redisBytes`. */
    luaBytes: LUA_SHARE * spare,
    /** Each table of changed names, of which continuous backups keep two to six. The maximum fits about 150,000. */
    changedRowsBytes: Math.min(MAX_CHANGED_ROWS_BYTES, CHANGED_ROWS_SHARE * spare),
    /** The heap that parses the policy file. A node that is starting has no load to leave room for. */
    parserMib: { start: parserMib(spare), reload: parserMib(spare / 2) },
  } as const;
}

/** A limit that changes later takes effect with the next start. */
export const MEMORY = budgetsFor(memoryLimit());

/** The client connections that fit in memory, even if all are of the most expensive kind that the node accepts. */
export function connectionsFor(
  { hasGrpc, hasTls }: { readonly hasGrpc: boolean; readonly hasTls: boolean },
  { connectionBytes } = MEMORY,
): number {
  const each = CONNECTION_BYTES[hasGrpc ? 'grpc' : 'http'] + (hasTls ? CONNECTION_BYTES.tls : 0);
  return Math.min(MAX_CLIENTS, Math.floor(connectionBytes / each));
}

/** The kernel kills a process without a word, so this is the only hint that the operator gets. */
export function warnOfMemory(log: Log, limit = MEMORY.limit): void {
  if (limit >= MIN_MEMORY_BYTES) return;
  log('warn', 'memory is below the minimum', {
    reason: `the limit is ${Math.floor(limit / 1e6)} MB, but a node needs ${MIN_MEMORY_BYTES / 1e6} MB`,
    advice: 'Raise the limit, or the node may be killed under load. See docs/operate/repair.md#memory',
  });
}

/** The resident bytes that the kernel can't reclaim, which excludes mapped files. Only Linux reports them. */
export function anonymousMemory(): number | null {
  try {
    const [, kibibytes] = /^RssAnon:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
    return kibibytes === undefined ? null : 1_024 * Number(kibibytes);
  } catch {
    return null;
  }
}

/**
 * Returns a function that tells how many bytes the node can take before it is near its limit, or 0 if that is unknown. It reuses
 * a recent measurement, so it is cheap enough to call for every command.
 */
export function freeMemoryGauge(clock: Clock, limit = MEMORY.limit): () => number {
  let [free, measuredAt] = [0, -Infinity];
  return () => {
    const now = clock.monotonic();
    if (now - measuredAt < MEMORY_GUARD.intervalMs) return free;
    measuredAt = now;
    free = Math.max(0, limit - MEMORY_GUARD.headroomBytes - (anonymousMemory() ?? limit));
    return free;
  };
}
