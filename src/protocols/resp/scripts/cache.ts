/**
 * The scripts that EVALSHA can refer to. Some clients never recover from NOSCRIPT, and may reconnect to any node, so nodes
 * share their scripts: they push new ones, push those in use when a link comes up, and ask each other after a miss. All of
 * that is best effort, and none of it is persistent.
 */

import { hash } from 'node:crypto';
import type { Clock } from '../../../base/clock.ts';
import { RETRY_ROUND_TRIPS } from '../../../base/limits.ts';
import type { NodeId } from '../../../consensus/index.ts';
import type { ScriptMetrics } from '../../../service/statistics/metrics.ts';
import { FairLru, SCRIPT_OVERHEAD_BYTES } from './fair-lru.ts';
import type { ScriptMessage } from './peer-messages.ts';
import type { Script } from './round.ts';

/** The recently used scripts that a node sends to a peer when their link comes up, including their overhead. */
export const SCRIPT_SYNC_BYTES = 524_288;
/** How often a token can make a node push or fetch a script. A long script counts as several messages. */
export const SCRIPT_MESSAGES_PER_SECOND = 100;
const SCRIPT_BYTES_PER_MESSAGE = 4_096;
/** How long SCRIPT LOAD, SCRIPT FLUSH and a cache miss wait for peers. */
const SCRIPT_PEER_TIMEOUT_MS = 500;

/** `source` has one character per byte. */
export function scriptOf(source: string): Script {
  return { sha: hash('sha1', Buffer.from(source, 'latin1')), source };
}

export interface ScriptPeers {
  /** The nodes that have a link to this one. */
  alive(): ReadonlySet<NodeId>;
  isSlow?(peer: NodeId): boolean;
  /** The round trip to the farthest one, in milliseconds. */
  farthest?(): number;
  /** The message may be lost. */
  send(to: NodeId, message: ScriptMessage): void;
}

interface CachedScript {
  readonly script: Script;
  /** How often it is in the lists, which have it once for each token. */
  users: number;
  /** The rate limit kept it from being pushed, so its next use tries again. */
  isUnsent: boolean;
}

/** A message to all peers that is waiting for their replies. */
interface Broadcast {
  readonly missing: Set<NodeId>;
  /** The SHA-1 that it asks for, if any. */
  readonly sha: string | null;
  readonly end: (found?: Script) => void;
}

/** In all methods, `token` is the name of the client's token. */
export class ScriptCache {
  readonly metrics: ScriptMetrics;
  readonly #peers: ScriptPeers;
  readonly #clock: Clock;
  readonly #entries = new Map<string, CachedScript>();
  /** As in Redis 7.4, scripts from EVAL have a list of their own, so that generated scripts evict only each other. */
  readonly #evaluated = new FairLru((script) => this.#release(script));
  /** The scripts from SCRIPT LOAD, and those that were called with EVALSHA. */
  readonly #referenced = new FairLru((script) => this.#release(script));
  readonly #fetches = new Map<string, Promise<Script | undefined>>();
  readonly #broadcasts = new Map<number, Broadcast>();
  #lastRequest = 0;
  /** The messages that each token has caused since `#secondStart`, by purpose. */
  readonly #spent = new Map<string, number>();
  #secondStart = -Infinity;

  constructor(peers: ScriptPeers, metrics: ScriptMetrics, clock: Clock) {
    this.#peers = peers;
    this.metrics = metrics;
    this.#clock = clock;
  }

  /** Estimated memory in use. */
  get bytes(): number {
    return this.metrics.cachedBytes + SCRIPT_OVERHEAD_BYTES * this.#entries.size;
  }

  get(sha: string): Script | undefined {
    return this.#entries.get(sha)?.script;
  }

  /** Records an EVAL of a script that compiles. */
  addEvaluated(script: Script, token: string): void {
    if (!this.#add(this.#evaluated, script, token) || !this.#spend('eval', token, script)) return;
    const message = { type: 'storeScript', request: 0, source: script.source, token } as const;
    for (const peer of this.#peers.alive()) this.#peers.send(peer, { ...message, isReferenced: false });
  }

  /** Records a SCRIPT LOAD or EVALSHA of a script that compiles. If it is pushed, returns a promise for the peers' replies. */
  addReferenced(script: Script, token: string): Promise<unknown> | undefined {
    const isNew = this.#add(this.#referenced, script, token);
    const entry = this.#entries.get(script.sha) as CachedScript;
    if (!isNew && !entry.isUnsent) return undefined;
    entry.isUnsent = !this.#spend('load', token, script);
    if (entry.isUnsent) return undefined;
    const { source } = script;
    return this.#broadcast((request) => ({
      type: 'storeScript',
      request,
      source,
      token,
      isReferenced: true,
    }));
  }

  /** Asks the peers for a script that this node doesn't have. Never rejects. */
  async fetch(sha: string, token: string): Promise<Script | undefined> {
    let fetching = this.#fetches.get(sha);
    if (fetching === undefined && this.#spend('fetch', token)) {
      fetching = this.#broadcast((request) => ({ type: 'fetchScript', request, sha }), sha);
      this.#fetches.set(sha, fetching);
      void fetching.then(() => this.#fetches.delete(sha));
    }
    const script = (await fetching) ?? this.get(sha);
    this.metrics.misses[script === undefined ? 'not-found' : 'fetched'] += 1;
    return script;
  }

  /** Empties this cache at once, and resolves when the peers have emptied theirs. Never rejects. */
  async flush(): Promise<void> {
    this.#clear();
    await this.#broadcast((request) => ({ type: 'flushScripts', request }));
  }

  /** The peer may have restarted or missed pushes. Without this, a rolling restart would lose rarely used scripts. */
  linkUp(peer: NodeId): void {
    for (const [token, { source }] of this.#referenced.recent(SCRIPT_SYNC_BYTES))
      this.#peers.send(peer, { type: 'storeScript', request: 0, source, token, isReferenced: true });
  }

  receive(from: NodeId, message: ScriptMessage): void {
    const { request } = message;
    let source: string | null = null;
    switch (message.type) {
      case 'scriptReply':
        this.#replied(from, request, message.source);
        return;
      case 'storeScript':
        // Its first node has compiled it, so this one doesn't have to start Lua.
        this.#add(
          message.isReferenced ? this.#referenced : this.#evaluated,
          scriptOf(message.source),
          message.token,
        );
        break;
      case 'fetchScript':
        source = this.get(message.sha)?.source ?? null;
        break;
      case 'flushScripts':
        this.#clear();
    }
    if (request !== 0) this.#peers.send(from, { type: 'scriptReply', request, source });
  }

  /** Returns whether the script is new among those that `token` has in `list`. */
  #add(list: FairLru, script: Script, token: string): boolean {
    const entry = this.#entries.get(script.sha) ?? { script, users: 0, isUnsent: false };
    if (list.touch(token, entry.script)) return false;
    entry.users += 1;
    if (entry.users === 1) {
      this.#entries.set(script.sha, entry);
      this.metrics.cached += 1;
      this.metrics.cachedBytes += script.source.length;
    }
    list.add(token, entry.script);
    return true;
  }

  #release({ sha, source }: Script): void {
    const entry = this.#entries.get(sha) as CachedScript;
    entry.users -= 1;
    if (entry.users > 0) return;
    this.#entries.delete(sha);
    this.metrics.cached -= 1;
    this.metrics.cachedBytes -= source.length;
    this.metrics.evicted += 1;
  }

  #clear(): void {
    this.#entries.clear();
    this.#evaluated.clear();
    this.#referenced.clear();
    this.metrics.cached = 0;
    this.metrics.cachedBytes = 0;
  }

  /** Limits the load that a client can put on all other nodes. Returns whether it may send a message to each. */
  #spend(purpose: 'eval' | 'load' | 'fetch', token: string, script?: Script): boolean {
    const now = this.#clock.monotonic();
    if (now - this.#secondStart >= 1_000) {
      this.#secondStart = now;
      this.#spent.clear();
    }
    const key = `${purpose} ${token}`;
    const spent = this.#spent.get(key) ?? 0;
    if (spent >= SCRIPT_MESSAGES_PER_SECOND) return false;
    this.#spent.set(key, spent + 1 + Math.floor((script?.source.length ?? 0) / SCRIPT_BYTES_PER_MESSAGE));
    return true;
  }

  /** Resolves when all but the slow peers have replied, when one has sent the script `sha`, or after a timeout. */
  #broadcast(message: (request: number) => ScriptMessage, sha: string | null = null) {
    return new Promise<Script | undefined>((resolve) => {
      const peers = this.#peers.alive();
      if (peers.size === 0) return resolve(undefined);
      this.#lastRequest += 1;
      const request = this.#lastRequest;
      const end = (found?: Script) => {
        this.#clock.clear(timer);
        this.#broadcasts.delete(request);
        resolve(found);
      };
      const travel = RETRY_ROUND_TRIPS * (this.#peers.farthest?.() ?? 0);
      const timer = this.#clock.setTimeout(end, SCRIPT_PEER_TIMEOUT_MS + travel);
      const fast = [...peers].filter((peer) => !this.#peers.isSlow?.(peer));
      this.#broadcasts.set(request, { missing: new Set(fast.length > 0 ? fast : peers), sha, end });
      for (const peer of peers) this.#peers.send(peer, message(request));
    });
  }

  #replied(from: NodeId, request: number, source: string | null): void {
    const broadcast = this.#broadcasts.get(request);
    if (broadcast === undefined) return;
    broadcast.missing.delete(from);
    const script = source === null ? undefined : scriptOf(source);
    if (script?.sha === broadcast.sha) broadcast.end(script);
    else if (broadcast.missing.size === 0) broadcast.end();
  }
}
