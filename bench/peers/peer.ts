/** A peer's version, or the reason why it cannot run. */
export type Version = { readonly version: string } | { readonly reason: string };

/** A database that Quorate is compared with. */
export interface Peer<R extends RunningPeer = RunningPeer> {
  readonly name: string;
  /** What the database guarantees for an acknowledged increment, in one sentence. */
  readonly guarantees: string;
  /** Set if delayed ACKs can stall its replication, so that it is at its best only [without them](quick-acks.ts). */
  readonly needsQuickAcks?: true;
  /** The installed version. */
  version(): Promise<Version>;
  /** Starts three nodes on free loopback ports with their data in `directory`, and waits until they are ready. */
  start(directory: string): Promise<R>;
}

export interface RunningPeer {
  /** The servers' PIDs, for CPU accounting. Their children count too: PostgreSQL forks one per connection. */
  readonly pids: readonly number[];
  /**
   * Opens a connection for one operation at a time. `index` spreads clients across the nodes if the peer allows that.
   */
  connect(index: number): Promise<PeerClient>;
  /** Stops the servers and waits for them to exit. The data is discarded. */
  stop(): Promise<void>;
}

/** A database that can add up its counters itself, which is much faster than reading millions of them. */
export interface SummingPeer extends RunningPeer {
  /** The sum of the counters whose names begin with `prefix`. It may lag behind, or be null while unavailable. */
  sum(prefix: string): Promise<bigint | null>;
}

export interface PeerClient {
  /**
   * Resolves once the increment is acknowledged. Resolves to `recorded` if the node has only promised to apply it,
   * because it could not reach a majority in time.
   */
  add(counter: string, amount: number): Promise<unknown>;
  /** Adds 1 to each counter in one pipeline. Absent if the client cannot pipeline. */
  addEach?(counters: readonly string[]): Promise<void>;
  /** The up-to-date value. */
  read(counter: string): Promise<bigint>;
  close(): void | Promise<void>;
}
