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

/** What a node has found out since it started or lost its majority. */
interface Gap {
  /** Chosen votes that it turned out to lack. */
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
  /** Ticks until the next page may be asked for. */
  pause: number;
}

/**
 * Learns the chosen votes that this node has missed, because a link was down or a message was lost.
 *
 * It asks a peer "what changed since N" when their link comes up, and from time to time. The answer is a page
 * of chosen votes without their states. The page is done when this node has all the states. After a cut, this
 * node asks for the next page at once, unless clients count and the page had no news. Without a cut it always pauses,
 * since it knows most changes already.
 */
export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #engine: Engine;
  readonly #peers: Map<NodeId, PeerMemory>;
  readonly #pages = new Map<NodeId, Page>();
  /** The peers that have not asked since their link came up. */
  readonly #returned = new Set<NodeId>();
  /** The peers that have not told all their changes since their link came up. */
  readonly #unreported = new Set<NodeId>();
  /** The peers that had more than one page, when asked without a cut. */
  readonly #unfinished = new Set<NodeId>();
  /** Each peer's horizon: this node's last change when the peer first asked on its current link. */
  readonly #horizons = new Map<NodeId, number>();
  /** Null once a majority, this node included, has reported its changes. */
  #gap: Gap | null;
  /** A link has come up or gone down, and this node has not called `doubt` since. */
  #mayHaveMissed = false;
  #ticksSinceAsked = 0;
  /** Ticks until all chosen votes are written; 0 if that is not planned. */
  #flushIn = 0;
  /** The number of peers asked in turn. */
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
    // A crash loses the last few chosen notices at every node, so a handful of missed votes means nothing.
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

  /** The last instance of `node` that had a link; null if none had. */
  instanceOf(node: NodeId): PeerMemory | null {
    return this.#peers.get(node) ?? null;
  }

  linkUp(node: NodeId, { identity, incarnation, boot }: Instance): void {
    this.#returned.add(node);
    this.#unreported.add(node);
    this.#mayHaveMissed = true;
    // This page is from before the link was lost.
    this.#pages.delete(node);
    const known = this.#peers.get(node);
    if (known?.identity !== identity) {
      // Durable at once: if this peer votes and then loses its disk, this node must notice.
      this.#remember(node, { identity, incarnation, boot, since: 0 }, 'now');
    } else if (known.boot !== boot) {
      this.#remember(node, { ...known, incarnation, boot }, 'later');
    }
    this.#request(node);
  }

  /** `hadMajority`: whether this node had a majority until now. */
  linkDown(node: NodeId, hadMajority: boolean): void {
    if (hadMajority && this.#engine.environment.alive.size < this.#majority)
      this.#gap = { missed: this.#gap?.missed ?? 0, peersBehind: new Set() };
    this.#abandonPage(node);
    this.#unfinished.delete(node);
    this.#mayHaveMissed = true;
    // Other nodes may miss messages of the lost peer, and will ask this node for them. So its chosen votes
    // have to be among the changes. One flush serves all links that are lost together.
    this.#flushIn ||= CHOSEN_FLUSH_DELAY_TICKS;
  }

  receive(from: NodeId, message: CatchUpMessage): void {
    if (message.type === 'changed') {
      this.#changed(from, message);
      return;
    }
    const since = message.identity === this.#engine.store.identity ? message.since : 0;
    // The first question on a new link gets all changes. Later ones get those that are durable.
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

  /** Whether all nodes can be reached. Then each has got the chosen votes, unless messages were lost. */
  get #allPeersUp(): boolean {
    const { alive, nodes } = this.#engine.environment;
    return alive.size === nodes.length;
  }

  /** Ticks between two questions without a cut. */
  get #pause(): number {
    if (!this.#allPeersUp) return CATCH_UP_INTERVAL_TICKS;
    if (this.#unfinished.size > 0) return CATCH_UP_BACKLOG_INTERVAL_TICKS;
    return this.#unreported.size > 0 ? CATCH_UP_INTERVAL_TICKS : CATCH_UP_IDLE_INTERVAL_TICKS;
  }

  /** The next peer to ask: one with more pages, then one with untold changes, then each live one in turn. */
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
    // A new node gets most of it in larger pages while it carries the counters over.
    if (since > 0 || this.#options.isCaughtUp() || this.#gap !== null)
      this.#engine.send(node, { type: 'changes', identity, since });
  }

  #respond(to: NodeId, since: number): void {
    const { store } = this.#engine;
    const page = store.changes(since, CHANGES_PER_PAGE);
    const until = page.at(-1)?.number ?? since;
    // Later changes reach the peer over its link. Without this limit it could chase a busy node forever.
    const horizon = this.#horizons.get(to) ?? 0;
    const more = until < (since < horizon ? horizon : store.lastChange());
    // The chosen votes may be newer than the changes, and not durable. They are chosen all the same.
    const changes = page.flatMap(({ counter }) => {
      const chosen = this.#engine.cache.chosen(counter);
      return chosen === null ? [] : [{ counter, chosen: { ballot: chosen.ballot, slot: chosen.slot } }];
    });
    const response = { identity: store.identity, since, until, more, changes };
    this.#engine.send(to, { type: 'changed', ...response, ...(this.#gap !== null && { isBehind: true }) });
  }

  #changed(from: NodeId, { identity, since, until, more, changes, isBehind }: Changed): void {
    const known = this.#peers.get(from)?.since ?? 0;
    // This page answers a question from before a restart. That process may have known more than it made
    // durable.
    if (since > known) return;
    // This page was asked for twice. To go on from both answers would double all later pages (RFC 1123, 4.2.3.1).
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
   * The pause after a page without news. A peer may have a million such changes before the ones that this node has
   * missed. To read them at full speed would take most of the time from clients.
   */
  #pauseAfterKnownPage(): number {
    if (!this.#engine.isInUse) return 0;
    if (this.#mayHaveMissed) this.#engine.cache.unconfirmAll();
    this.#mayHaveMissed = false;
    // The node is out of service until it is done, and a rolling update waits for it.
    if (this.freshness === 'behind') return 0;
    return this.#options.isCaughtUp() ? KNOWN_CHANGES_INTERVAL_TICKS : CATCH_UP_BACKLOG_INTERVAL_TICKS;
  }

  /** Whether another peer was asked for this state. After a cut, several peers tell of the same votes. */
  #isFetched(counter: string, chosen: VoteId): boolean {
    const isOf = ({ missing }: Page) => compareVotes(missing.get(counter) ?? null, chosen) >= 0;
    return [...this.#pages.values()].some(isOf);
  }

  /** The states from `node` do not arrive. Asks the other peers that told of them. */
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

  /** Finishes the page once this node knows all of it. */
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
