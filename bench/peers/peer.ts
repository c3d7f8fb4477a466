/** The version of a peer, or the reason why it cannot be run. */
export type Version = { readonly version: string } | { readonly reason: string };

/** A database that compare runs beside Quorate. */
export interface Peer<R extends RunningPeer = RunningPeer> {
  readonly name: string;
  /** What an acknowledged increment means there, in one sentence. */
  readonly guarantees: string;
  /** The version that is installed here. */
  version(): Promise<Version>;
  /** Three nodes on loopback, on free ports, data in a directory of its own; ready to serve. */
  start(directory: string): Promise<R>;
}

export interface RunningPeer {
  /** The processes of the servers, for CPU accounting. They may have children: PostgreSQL has one per connection. */
  readonly pids: readonly number[];
  /** One connection, one operation at a time; the index spreads clients over the nodes where the peer allows it. */
  connect(index: number): Promise<PeerClient>;
  /** A bare server: its counters cannot be read. */
  readonly keepsNothing?: true;
  /** Ends the servers, and waits for them. The data is lost. */
  stop(): Promise<void>;
}

export interface PeerClient {
  /**
   * Resolves once the increment is acknowledged under the guarantee. Resolves with `recorded` if no majority counted it
   * in time, and the node only promises to count it.
   */
  add(counter: string, amount: number): Promise<unknown>;
  /** The up-to-date value. */
  read(counter: string): Promise<bigint>;
  close(): void | Promise<void>;
}
