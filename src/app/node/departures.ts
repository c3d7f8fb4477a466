/**
 * Lets a stopping node store a last backup, even if all nodes stop at once. Its snapshot has to come after the last write that
 * any stopping node acknowledges, and needs a majority. So stopping nodes tell each other what they are still doing, and wait.
 */

import { MalformedError } from '../../base/bytes.ts';
import { TICK_MS } from '../../base/limits.ts';
import type { ApplicationMessage, NodeId } from '../../consensus/index.ts';
import { PEER_MESSAGES } from '../../service/api/peer-messages.ts';
import type { ContinuousBackup } from '../../service/backup/continuous.ts';
import type { Service } from './service.ts';

/** How long a graceful shutdown waits for requests in flight. Supervisors typically kill a process after 10 s. */
const SHUTDOWN_TIMEOUT_MS = 3_000;
/** It counts from the start of the shutdown. */
const LAST_BACKUP_TIMEOUT_MS = 7_000;

/** A message is one byte with these bits, which say what its sender hasn't finished yet. */
const [REQUESTS, SNAPSHOT] = [1, 2];

interface Servers {
  /** See `HttpServer.stop`. The links are open until `drained` has resolved. */
  stop(timeoutMs: number, drained: () => Promise<void>): Promise<number>;
}

export class Departures {
  readonly #service: () => Service;
  readonly #peers = new Map<NodeId, number>();
  #unfinished = 0;
  #isStopping = false;

  constructor(service: () => Service) {
    this.#service = service;
  }

  get #links() {
    return this.#service().node.links;
  }

  /** The peer may be a new process. If it isn't, it repeats its message. */
  linkUp(peer: NodeId): void {
    this.#peers.delete(peer);
    if (this.#isStopping) this.#tell(peer);
  }

  receive(from: NodeId, { payload }: ApplicationMessage): void {
    if (payload.length !== 1) throw new MalformedError('departure', '1 byte', payload.length);
    this.#peers.set(from, payload[0] as number);
  }

  /**
   * Hands over the leadership, ends the requests, stores the last file, and closes the links. Resolves with the number of requests
   * that were aborted.
   */
  async depart(backup: ContinuousBackup | null, servers: Servers): Promise<number> {
    const service = this.#service();
    const deadline = service.clock.pause(LAST_BACKUP_TIMEOUT_MS, { ref: false });
    const isBackedUp = backup?.suspend() === true;
    this.#isStopping = true;
    this.#announce(REQUESTS | (isBackedUp ? SNAPSHOT : 0));
    await service.announceStop();
    let stored: Promise<void> | undefined;
    const cut = await servers.stop(SHUTDOWN_TIMEOUT_MS, async () => {
      this.#announce(this.#unfinished & ~REQUESTS);
      if (isBackedUp) {
        await this.#awaitPeers(REQUESTS, deadline);
        const snapshot = Promise.withResolvers<void>();
        stored = backup.finish(deadline, snapshot.resolve);
        await Promise.race([snapshot.promise, stored]);
        this.#announce(0);
      }
      await this.#awaitPeers(SNAPSHOT, deadline);
    });
    // The sooner this node leaves, the fewer writes it helps to commit that its file lacks.
    await service.node.stop();
    await stored;
    backup?.close();
    return cut;
  }

  #announce(unfinished: number): void {
    this.#unfinished = unfinished;
    for (const peer of this.#links.alive()) this.#tell(peer);
  }

  #tell(peer: NodeId): void {
    this.#links.sendApplicationMessage(peer, {
      kind: PEER_MESSAGES.departure,
      payload: Buffer.of(this.#unfinished),
    });
  }

  async #awaitPeers(work: number, deadline: Promise<void>): Promise<void> {
    const isAwaited = (peer: NodeId) => ((this.#peers.get(peer) ?? 0) & work) !== 0;
    const isOver = deadline.then(() => true);
    while ([...this.#links.alive()].some(isAwaited))
      if (await Promise.race([isOver, this.#service().clock.pause(TICK_MS)])) return;
  }
}
