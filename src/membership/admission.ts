/** Decides whether this node may take part in the cluster, and which peers may connect to it. */

import type { Address } from '../cluster/configuration.ts';
import { checkInstance, type Instance, staleness } from '../cluster/instance.ts';
import {
  addressesOf,
  checkMembership,
  type Membership,
  memberNamed,
  membersOf,
  REMOVED,
} from '../cluster/membership.ts';
import { counts, zero } from '../counter/state.ts';
import { COUNTERS_PER_PAGE } from '../limits.ts';
import { explain } from '../observe/explain.ts';
import type { Log } from '../observe/log.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Settings } from '../settings.ts';
import type { NodeStore, Store, StoreRejection } from '../store/store.ts';
import type { HelloResult } from '../transport/hello.ts';
import { clusterOf, FOREIGN, GONE, type Hello, type Rejection, TOO_EARLY } from '../transport/hello.ts';
import { Claims } from './claims.ts';
import type { CloneDetector } from './clone-detection.ts';

const DISK_ADVICE =
  'Check that the disk works and has free space. Follow the log line "refused" before you start this node again.';
const PROCESS_ADVICE =
  'After a power cut, a node with --durability process lacks its latest changes. It gets them from the others.';

interface AdmissionOptions {
  readonly store: NodeStore;
  readonly instance: Instance;
  readonly durability: Settings['durability'];
  readonly log: Log;
  /** Null before this node has a config. */
  readonly membership: () => Membership | null;
  readonly cloneDetector: Pick<CloneDetector, 'known' | 'isAlone'>;
  /** Called at the hello of a removed node that does not know of its removal. */
  readonly removed: (hello: Hello) => void;
  /** A node of the cluster says hello from another address than before. */
  readonly moved: (hello: Hello) => void;
  /** The cluster has refused this node, which must stop taking part. */
  readonly rejected: (reason: string) => void;
}

export class Admission {
  /** Whether a refusal was lifted. The config from before it counts no more. */
  wasRejectionCleared = false;
  readonly claims: Claims;
  readonly #options: AdmissionOptions;
  #rejection: StoreRejection | null;
  #isLossLogged = false;
  /** The list that is being taken: nodes there, or with that first list, can refuse this one. Null: any can. */
  #addresses: readonly Address[] | null = null;

  constructor(options: AdmissionOptions) {
    this.#options = options;
    this.claims = new Claims(options.log);
    this.#rejection = options.store.rejection;
    if (this.#rejection !== null) options.log('error', 'refused', { reason: this.#rejection.reason });
  }

  /** The node that keeps this one out of the cluster, and why; null if it may take part. */
  get rejection(): StoreRejection | null {
    return this.#rejection;
  }

  /**
   * Prepares for a config with `addresses`. A refusal by any other node no longer counts: it may come from
   * another cluster, which knew a different node at this address. A store that has voted stays refused.
   */
  async begin(addresses: readonly Address[]): Promise<void> {
    this.#addresses = addresses;
    const rejection = this.#rejection;
    if (rejection === null || addresses.includes(rejection.by)) return;
    if (!rejection.isOldCopy && !holdsVotes(this.#options.store)) await this.clearRejection();
  }

  /** Stops voting under the present list, since `by` is about to add this node to its cluster. */
  async reserve(by: Address): Promise<void> {
    const reason = `${by} adds this node to its cluster. If that has failed, POST the list to ${by} again`;
    this.#rejection = { by, reason };
    this.#options.rejected(reason);
    await this.#options.store.setRejection(this.#rejection);
  }

  /** The cluster takes this node in after all, as a new one. */
  async clearRejection(): Promise<void> {
    if (this.#rejection === null) return;
    await this.#options.store.setRejection(null);
    this.#rejection = null;
    this.wasRejectionCleared = true;
  }

  /**
   * Checks the peer against this node's knowledge of the cluster, and this node against the peer's memory. A node that
   * has lost its store or runs on an old copy has forgotten promises. If it voted, counted increments could vanish.
   */
  check(hello: Hello): Rejection | null {
    if (this.#rejection !== null) return { status: GONE, reason: this.#rejection.reason };
    const { cloneDetector, instance, membership, moved, removed, store } = this.#options;
    const { from, id } = hello;
    const current = membership();
    const isOther = current !== null && hello.cluster !== clusterOf(current.cluster);
    if (isOther) this.claims.note(hello);
    if (isOther && holdsVotes(store)) {
      const nodes = membersOf(current).voters.map(({ address }) => address);
      const reason = `${current.address} holds counters of another cluster, of ${nodes.join(', ')}`;
      return { status: FOREIGN, reason };
    }
    const mismatch = current === null ? null : checkMembership(current, hello);
    const peer = current === null ? null : memberNamed(current, id);
    const listed = current === null ? this.#addresses : addressesOf(current);
    // The cluster may have grown since its first list. A start script still posts that one.
    const isSameList = hello.cluster === clusterOf(this.#addresses ?? current?.cluster ?? []);
    if (mismatch === null && peer === null && listed?.includes(from) === false && !isSameList) return null;
    if (mismatch === REMOVED) removed(hello);
    const theirs = mismatch ?? checkInstance(cloneDetector.known(id), hello);
    if (theirs !== null) return { status: GONE, reason: `${from} ${theirs}` };
    const ours = this.#isAboutAnother(hello)
      ? null
      : (checkInstance(hello.known, instance) ?? this.#staleness(hello));
    if (ours !== null) return { status: GONE, reason: this.#rejectSelf(hello, ours) };
    if (!cloneDetector.isAlone(hello))
      return {
        status: TOO_EARLY,
        reason: `another process with the store of ${from} may still be connected`,
      };
    if (peer !== null && peer.address !== from && id !== current?.self) moved(hello);
    return null;
  }

  /**
   * Whether the peer speaks of another node. It was at this address before this one moved here or back, or the voters
   * have replaced it by this one since the peer last heard of them.
   */
  #isAboutAnother({ id: peer, known, to }: Hello): boolean {
    const current = this.#options.membership();
    if (current === null || known === null || known.id === current.self) return false;
    const { epoch, voters, leavers } = current.configuration;
    const isListed = [...voters, ...leavers].some(({ id }) => id === current.self);
    const haveMet = this.#options.cloneDetector.known(peer) !== null;
    return current.initialAddress !== to || haveMet || (epoch > 1 && isListed);
  }

  #staleness({ from, known }: Hello): string | null {
    const { store, durability, log } = this.#options;
    const reason = known === null ? null : staleness(known, store.lastChange());
    if (reason === null || durability === 'disk') return reason;
    // A power cut can take back writes that were not flushed. That is the risk of this setting.
    // Every hello of every peer reveals the loss, so it is logged only once.
    if (!this.#isLossLogged)
      log('warn', 'data lost', { peer: from, reason: `this node ${reason}`, advice: PROCESS_ADVICE });
    this.#isLossLogged = true;
    return null;
  }

  #rejectSelf({ from: by, to, known }: Hello, cause: string): string {
    const { store, log, rejected, membership } = this.#options;
    const isOldCopy = known?.identity === store.identity;
    const empty = isOldCopy ? 'start it without data, and ' : '';
    // Both nodes log it.
    const reason =
      `${to} ${cause}. So ${by} refuses it, and it takes no part in the cluster. ` +
      `If its latest data still exist, start it on them. If they are lost, ${empty}` +
      `run: quorate members replace ${to} ${to} --node ${by}`;
    this.#rejection = { by, reason, isOldCopy };
    log('error', 'refused', { reason });
    store.setRejection(this.#rejection).catch((error: unknown) => {
      log('error', 'refusal not stored', { reason: explain(error), advice: DISK_ADVICE });
    });
    rejected(reason);
    if (isOldCopy) logAbandoned(store, membership()?.self ?? store.identity, log);
    return reason;
  }
}

/**
 * Why the cluster may never count the increments that this node records alone. It continues a sentence, and is empty if
 * there is no doubt. Only the peers can know that a node's data directory was emptied.
 */
export function admissionWarnings(
  { configuration, peers }: Membership,
  greetings: ReadonlyMap<Address, HelloResult>,
): string {
  const rejections = [...greetings].flatMap(([peer, greeting]) =>
    typeof greeting === 'object' ? [`; the link to ${peer} is refused: ${greeting.reason}`] : [],
  );
  if (rejections.length > 0) return rejections.join('');
  const hasMetPeer = greetings.size > 0 || Object.keys(peers).length > 0 || configuration.voters.length === 1;
  return hasMetPeer ? '' : '; no peer has answered since this node was created';
}

const ABANDONED_ADVICE =
  'This node answered them 202, and will not send them any more. The cluster may have counted them before.';

/** Whether an increment may have been counted with the help of this store. Promises and pending increments are no help. */
export function holdsVotes(store: Store): boolean {
  if (!store.holdsCounters()) return false;
  if (store.lastChange() > 0) return true;
  for (let page = store.registers(null, COUNTERS_PER_PAGE); page.length > 0; ) {
    if (page.some(({ register }) => register.vote !== null || register.chosen !== null)) return true;
    page = store.registers(page.at(-1)?.counter ?? null, COUNTERS_PER_PAGE);
  }
  return false;
}

/** Logs the pending increments of a node that is out for good, per counter. */
export function logAbandoned(store: Store, self: NodeId, log: Log): void {
  for (let page = store.allPending(null, COUNTERS_PER_PAGE); page.length > 0; ) {
    for (const counter of page) {
      const { pending, register } = store.load(counter) ?? {};
      const state = register?.chosen?.state ?? zero;
      let amount = 0n;
      for (const batch of [pending?.sealed, pending?.open])
        if (batch != null && !counts(state, self, batch.number)) amount += batch.amount;
      if (amount !== 0n)
        log('warn', 'increments given up', { counter, amount: `${amount}`, advice: ABANDONED_ADVICE });
    }
    page = store.allPending(page.at(-1) ?? null, COUNTERS_PER_PAGE);
  }
}
