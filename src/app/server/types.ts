/** The public types of `quorate/server`. They are published by themselves, so this file imports nothing. */
/// <reference lib="esnext.disposable" preserve="true" />

export interface ServerOptions {
  /** The number of nodes, from 1 to 9. Defaults to 1. */
  readonly nodes?: number | undefined;
  /** The directory that keeps the data across restarts. Defaults to a temporary one, which `stop` deletes. */
  readonly data?: string | undefined;
  /** The HTTP port of the first node. The others use the ports after it. Defaults to free ports, as does 0. */
  readonly port?: number | undefined;
  /** Like `port`, for the Redis protocol. */
  readonly redisPort?: number | undefined;
  /** Like `port`, for Envoy's rate limit service, which is disabled by default. Use 0 for free ports. */
  readonly grpcPort?: number | undefined;
  /** `disk`, the default, survives power loss. `process` is faster, but only survives a process crash. */
  readonly durability?: 'disk' | 'process' | undefined;
  /** The path of a policy file, which is reloaded when it changes. */
  readonly policies?: string | undefined;
  /** The cluster's time at the start, such as `'2027-01-31T12:00:00Z'`. It runs on from there. Defaults to now. */
  readonly time?: Date | string | undefined;
  /** Receives the nodes' log. Without it, nothing is logged. */
  readonly onLog?: ((entry: LogEntry) => void) | undefined;
}

/** One line of a node's log. Its other fields depend on the event. */
export interface LogEntry {
  /** The node's ID, starting with `'1'`. */
  readonly id: string;
  readonly level: 'error' | 'warn' | 'info';
  /** The event, such as `configured` or `disk is nearly full`. */
  readonly message: string;
  readonly [field: string]: unknown;
}

export interface ServerNode {
  /** The base URL of the HTTP API and the dashboard, such as `http://127.0.0.1:40123`. */
  readonly url: string;
  /** Such as `redis://127.0.0.1:40125`. */
  readonly redisUrl: string;
  /** Such as `127.0.0.1:40127`. Null without `grpcPort`. */
  readonly grpcAddress: string | null;
  /** Shuts down only this node, for example to test a failover. It is safe to call more than once. */
  stop(): Promise<void>;
}

export interface Server {
  /** The HTTP URL of the first node. */
  readonly url: string;
  /** The Redis URL of the first node. */
  readonly redisUrl: string;
  /** The gRPC address of the first node. Null without `grpcPort`. */
  readonly grpcAddress: string | null;
  /** The HTTP URLs of all nodes, as the client's `nodes` option expects them. */
  readonly urls: readonly string[];
  readonly nodes: readonly ServerNode[];
  /** The absolute path of the data directory. */
  readonly data: string;
  /**
   * Moves the time of all nodes forward, by milliseconds or a duration such as `'31d'`, or to a time. Resolves with the new time.
   * Rejects with the code `invalid-argument` if that would be earlier. The clocks of this process are not affected.
   */
  advanceTime(byOrTo: number | string | Date): Promise<Date>;
  /**
   * Gives requests in flight up to 3 seconds, shuts down all nodes, and deletes the data if it is temporary. It is safe
   * to call more than once. Rejects only if the disk fails, or if the child process that ran the nodes was killed.
   */
  stop(): Promise<void>;
  /** Calls `stop`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
