import type { Instance } from '../cluster/instance.ts';
import type { Membership, PeerMemory } from '../cluster/membership.ts';
import type { PeerMessage } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import {
  CATCH_UP_BACKLOG_INTERVAL_TICKS,
  CATCH_UP_IDLE_INTERVAL_TICKS,
  CATCH_UP_INTERVAL_TICKS,
  CATCH_UP_TIMEOUT_TICKS,
  CHANGES_PER_PAGE,
  CHOSEN_FLUSH_DELAY_TICKS,
  KNOWN_CHANGES_INTERVAL_TICKS,
} from '../limits.ts';
import { compareVotes, type NodeId, type VoteId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';

type Changed = PeerMessage & { readonly type: 'changed' };
export type CatchUpMessage = PeerMessage & { readonly type: 'changes' | 'changed' };

interface CatchUpOptions {
  readonly engine: Engine;
  readonly peers: Membership['peers'];
  /** Whether this is a new node, which gets its counters from a state transfer. */
  readonly isNew: boolean;
  /** Whether this node has finished the state transfer of the current epoch. */
  isCaughtUp(): boolean;
  /** Persists `peers`, but only after the chosen votes that were learned before. */
  remember(peers: Membership['peers'], when: 'now' | 'later'): void;
}

/**
 * - `current`: the node has learned what it missed while it was down or had no majority.
 * - `behind`: it hasn't yet.
 * - `recovering`: it hasn't yet, but neither has a majority, and there is no sign that it missed more than they did.
 */
export type Freshness = 'current' | 'behind' | 'recovering';

/** What this node has learned since it started or lost its majority. */
interface Gap {
  /** The number of chosen votes that it was missing. */
  missed: number;
  /** Peers that were catching up too. */
  readonly peersBehind: Set<NodeId>;
}

/** A page of changes. This node is fetching the states in `missing`. */
interface Page {
  readonly identity: string;
  readonly until: number;
  readonly more: boolean;
  readonly missing: Map<string, VoteId>;
  ticksLeft: number;
  /** Ticks until the next page may be requested. */
  pause: number;
}

/**
 * Learns the chosen votes that this node missed because a link was down or a message was lost.
 *
 * It asks a peer "what has changed since N?" when their link comes up, and periodically after that. The response is a
 * page of chosen vote IDs, and the page is complete once this node has fetched the states that it lacks. After a link
 * failure it requests the next page immediately, unless the cluster is under load and the page contained nothing new.
 * Periodic polls always pause between pages, because this node already has most of those changes.
 */
export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #engine: Engine;
  readonly #peers: Map<NodeId, PeerMemory>;
  readonly #pages = new Map<NodeId, Page>();
  /** The peers that haven't requested changes since their link came up. */
  readonly #returned = new Set<NodeId>();
  /** The peers that haven't reported all their changes since their link came up. */
  readonly #unreported = new Set<NodeId>();
  /** The peers that still had more pages after a periodic poll. */
  readonly #unfinished = new Set<NodeId>();
  /** Each peer's horizon: this node's last change number when the peer sent its first request on the current link. */
  readonly #horizons = new Map<NodeId, number>();
  /** Null once a majority, this node included, has reported its changes. */
  #gap: Gap | null;
  /** Whether a link has come up or gone down since the cached counters were last marked as unconfirmed. */
  #mayHaveMissed = false;
  #ticksSinceAsked = 0;
  /** Ticks until all chosen votes are flushed, or 0 if no flush is scheduled. */
  #flushIn = 0;
  /** The round-robin position for periodic polls. */
  #asked = 0;

  constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#engine = options.engine;
    this.#peers = new Map(Object.entries(options.peers));
    this.#gap = options.isNew ? null : { missed: 0, peersBehind: new Set() };
    this.#closeGap();
  }

  get freshness(): Freshness {
    const gap = this.#gap;
    if (gap === null) return 'current';
    // A crash loses the last few chosen notices at every node, so a few missed votes are normal.
    const isShared = 1 + gap.peersBehind.size >= this.#majority && gap.missed < CHANGES_PER_PAGE;
    return isShared ? 'recovering' : 'behind';
  }

  get #majority(): number {
    return majority(this.#engine.environment.nodes.length);
  }

  /** Every chosen vote was accepted by a majority, so the changes of any majority include it. */
  #closeGap(): void {
    if (this.#gap === null) return;
    const reported = [...this.#engine.environment.alive].filter((node) => !this.#unreported.has(node));
    if (reported.length >= this.#majority) this.#gap = null;
  }

  /** The last instance of `node` that was connected, or null if it has never connected. */
  instanceOf(node: NodeId): PeerMemory | null {
    return this.#peers.get(node) ?? null;
  }

  linkUp(node: NodeId, { identity, incarnation, boot }: Instance): void {
    this.#returned.add(node);
    this.#unreported.add(node);
    this.#mayHaveMissed = true;
    // Discard any page from the previous connection.
    this.#pages.delete(node);
    const known = this.#peers.get(node);
    if (known?.identity !== identity) {
      // Persist this immediately: if the peer votes and then loses its disk, this node must notice.
      this.#remember(node, { identity, incarnation, boot, since: 0 }, 'now');
    } else if (known.boot !== boot) {
      this.#remember(node, { ...known, incarnation, boot }, 'later');
    }
    this.#request(node);
  }

  /** `hadMajority` is whether this node had a majority before the link went down. */
  linkDown(node: NodeId, hadMajority: boolean): void {
    if (hadMajority && this.#engine.environment.alive.size < this.#majority)
      this.#gap = { missed: this.#gap?.missed ?? 0, peersBehind: new Set() };
    this.#abandonPage(node);
    this.#unfinished.delete(node);
    this.#mayHaveMissed = true;
    // Other nodes may have missed messages from the lost peer and will ask this node, so its chosen votes must reach
    // the change log. The delay lets one flush cover all links that fail together.
    this.#flushIn ||= CHOSEN_FLUSH_DELAY_TICKS;
  }

  receive(from: NodeId, message: CatchUpMessage): void {
    if (message.type === 'changed') {
      this.#changed(from, message);
      return;
    }
    const since = message.identity === this.#engine.store.identity ? message.since : 0;
    // The first request on a new link forces a flush, so that it sees all changes. Later ones see only durable
    // changes.
    if (!this.#returned.delete(from)) {
      this.#respond(from, since);
      return;
    }
    this.#engine.whenDurable(() => {
      this.#horizons.set(from, this.#engine.store.lastChange());
      this.#respond(from, since);
    });
  }

  tick(): void {
    this.#closeGap();
    for (const [node, page] of this.#pages) {
      page.ticksLeft -= 1;
      page.pause -= 1;
      if (page.ticksLeft > 0) this.#review(node, page);
      else {
        this.#abandonPage(node);
        this.#request(node);
      }
    }
    if (this.#flushIn > 0 && --this.#flushIn === 0) this.#engine.groupCommit.flushAllNow();
    this.#ticksSinceAsked += 1;
    if (this.#ticksSinceAsked < this.#pause) return;
    this.#ticksSinceAsked = 0;
    const next = this.#next();
    if (next !== undefined && !this.#pages.has(next)) this.#request(next);
  }

  /** If all nodes are reachable, each has received every chosen vote unless a message was lost. */
  get #allPeersUp(): boolean {
    const { alive, nodes } = this.#engine.environment;
    return alive.size === nodes.length;
  }

  /** Ticks between periodic polls. */
  get #pause(): number {
    if (!this.#allPeersUp) return CATCH_UP_INTERVAL_TICKS;
    if (this.#unfinished.size > 0) return CATCH_UP_BACKLOG_INTERVAL_TICKS;
    return this.#unreported.size > 0 ? CATCH_UP_INTERVAL_TICKS : CATCH_UP_IDLE_INTERVAL_TICKS;
  }

  /** The next peer to poll: first one with more pages, then one with unreported changes, and otherwise round robin. */
  #next(): NodeId | undefined {
    const { self, nodes, alive } = this.#engine.environment;
    const [unfinished] = this.#unfinished;
    if (unfinished !== undefined) {
      this.#unfinished.delete(unfinished);
      return unfinished;
    }
    const unreported = [...this.#unreported].find((node) => alive.has(node) && !this.#pages.has(node));
    if (unreported !== undefined) return unreported;
    const others = nodes.filter((node) => node !== self && alive.has(node));
    this.#asked += 1;
    return others[this.#asked % others.length];
  }

  #request(node: NodeId): void {
    const memory = this.#peers.get(node);
    if (memory === undefined) return;
    const { identity, since } = memory;
    // A joining node doesn't start from 0 until its state transfer, which uses larger pages, has finished.
    if (since > 0 || this.#options.isCaughtUp() || this.#gap !== null)
      this.#engine.send(node, { type: 'changes', identity, since });
  }

  #respond(to: NodeId, since: number): void {
    const { store } = this.#engine;
    const page = store.changes(since, CHANGES_PER_PAGE);
    const until = page.at(-1)?.number ?? since;
    // Later changes reach the peer over its link. Without this limit, it might never catch up with a busy node.
    const horizon = this.#horizons.get(to) ?? 0;
    const more = until < (since < horizon ? horizon : store.lastChange());
    // These votes may be newer than the change log and not yet durable. That is safe, because they are chosen.
    const changes = page.flatMap(({ counter }) => {
      const chosen = this.#engine.cache.chosen(counter);
      return chosen === null ? [] : [{ counter, chosen: { ballot: chosen.ballot, slot: chosen.slot } }];
    });
    const response = { identity: store.identity, since, until, more, changes };
    this.#engine.send(to, { type: 'changed', ...response, ...(this.#gap !== null && { isBehind: true }) });
  }

  #changed(from: NodeId, { identity, since, until, more, changes, isBehind }: Changed): void {
    const known = this.#peers.get(from)?.since ?? 0;
    // This is a response to a request from before a restart. That process may have known more than it persisted.
    if (since > known) return;
    // A duplicate response. Continuing from both would duplicate every later page (Sorcerer's Apprentice, RFC 1123,
    // 4.2.3.1).
    if (since < known && more) return;
    const missing = new Map<string, VoteId>();
    for (const { counter, chosen } of changes) {
      if (this.#knows(counter, chosen)) continue;
      missing.set(counter, chosen);
      if (!this.#isFetched(counter, chosen)) this.#notice(from, counter, chosen);
    }
    if (this.#gap !== null) {
      this.#gap.missed += missing.size;
      if (isBehind && this.#engine.environment.alive.has(from)) this.#gap.peersBehind.add(from);
    }
    const pause = more && missing.size === 0 ? this.#pauseAfterKnownPage() : 0;
    const page = { identity, until, more, missing, pause, ticksLeft: CATCH_UP_TIMEOUT_TICKS };
    this.#pages.set(from, page);
    this.#review(from, page);
  }

  /**
   * Ticks to pause after a page that contained nothing new. A peer may have a million such changes ahead of the ones
   * that this node missed, and reading them at full speed would starve clients.
   */
  #pauseAfterKnownPage(): number {
    if (!this.#engine.isInUse) return 0;
    if (this.#mayHaveMissed) this.#engine.cache.unconfirmAll();
    this.#mayHaveMissed = false;
    // The node is out of service until it is done, and a rolling update waits for it.
    if (this.freshness === 'behind') return 0;
    return this.#options.isCaughtUp() ? KNOWN_CHANGES_INTERVAL_TICKS : CATCH_UP_BACKLOG_INTERVAL_TICKS;
  }

  /** Whether this state is already being fetched. After a partition, several peers report the same votes. */
  #isFetched(counter: string, chosen: VoteId): boolean {
    const isOf = ({ missing }: Page) => compareVotes(missing.get(counter) ?? null, chosen) >= 0;
    return [...this.#pages.values()].some(isOf);
  }

  /** Gives up on the states expected from `node`, and fetches them from other peers that reported them. */
  #abandonPage(node: NodeId): void {
    const lost = this.#pages.get(node);
    if (lost === undefined) return;
    this.#pages.delete(node);
    for (const [peer, { missing }] of this.#pages) {
      for (const [counter, chosen] of missing) {
        if (lost.missing.has(counter)) this.#notice(peer, counter, chosen);
      }
    }
  }

  /** Completes the page once this node has all its states. */
  #review(from: NodeId, page: Page): void {
    for (const [counter, chosen] of page.missing)
      if (this.#knows(counter, chosen)) page.missing.delete(counter);
    if (page.missing.size > 0 || page.pause > 0) return;
    this.#pages.delete(from);
    const memory = this.#peers.get(from);
    if (memory?.identity !== page.identity) return;
    if (memory.since !== page.until) {
      this.#remember(from, { ...memory, since: page.until }, 'later');
    }
    if (!page.more) this.#unreported.delete(from);
    else if (this.#unreported.has(from) || !this.#allPeersUp) this.#request(from);
    else this.#unfinished.add(from);
    this.#closeGap();
  }

  /** Gives the counter a `chosen` message from `from`, which makes it fetch the state from that peer. */
  #notice(from: NodeId, counter: string, { ballot, slot }: VoteId): void {
    const message = { type: 'chosen', ballot, slot } as const;
    this.#engine.put(this.#engine.cache.get(counter), { type: 'message', from, message });
  }

  #knows(counter: string, chosen: VoteId): boolean {
    return compareVotes(this.#engine.cache.chosen(counter), chosen) >= 0;
  }

  #remember(node: NodeId, memory: PeerMemory, when: 'now' | 'later'): void {
    this.#peers.set(node, memory);
    this.#options.remember(Object.fromEntries(this.#peers), when);
  }
}
