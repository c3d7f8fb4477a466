/**
 * The request counts of the other nodes, which each one sends after every interval with requests, so that an idle cluster
 * stays quiet. A node's own history ends with its process, and a chart without it would make the traffic that moves to the
 * other nodes look like a spike.
 */

import { z } from 'zod';
import type { Clock } from '../../base/clock.ts';
import { parseJson } from '../../base/json.ts';
import { HISTORY_INTERVAL_MS } from '../../base/limits.ts';
import type { ApplicationMessage, NodeId } from '../../consensus/index.ts';
import { PEER_MESSAGES } from '../api/peer-messages.ts';
import { type ActivityHistory, HISTORY_MS, type Sample } from './history.ts';

const MAX_SAMPLES = HISTORY_MS / HISTORY_INTERVAL_MS;
/** How many newly linked peers get whole histories after one interval. */
const PEERS_PER_INTERVAL = 2;
const [SENDER, RECEIVER] = ['sender', 'receiver'];

const count = z.number().nonnegative();
const messageSchema = z.object({
  /** SENDER, RECEIVER, or the ID of a third node. */
  about: z.string(),
  ageMs: count,
  samples: z
    .array(
      z.object({
        time: z.number(),
        counted: count,
        pending: count,
        rejected: count,
        failed: count,
        reads: count,
        latencyMs: count.nullable(),
      }),
    )
    .max(MAX_SAMPLES),
});

/** The samples of one node, oldest first. Their times are by its own clock, so `ageMs` says how long ago the last one ended. */
export interface NodeHistory {
  readonly ageMs: number;
  readonly samples: readonly Sample[];
}

export interface HistoryPeers {
  /** The nodes that this one can reach. */
  alive(): ReadonlySet<NodeId>;
  sendApplicationMessage(to: NodeId, message: ApplicationMessage): void;
}

export class ClusterHistory {
  readonly #own: ActivityHistory;
  readonly #clock: Clock;
  /** By node. RECEIVER has this node's own, including those from before its restart. `endedAt` is by `#clock`. */
  readonly #nodes = new Map<string, { readonly endedAt: number; readonly samples: readonly Sample[] }>();
  /** The peers that have been linked, and not yet sent what they may lack. */
  readonly #behind = new Set<NodeId>();

  constructor(own: ActivityHistory, clock: Clock) {
    this.#own = own;
    this.#clock = clock;
  }

  /** This node's, and one for each node that has had requests within HISTORY_MS. Intervals without any may be missing. */
  get all(): NodeHistory[] {
    return [...this.#nodes.keys()].flatMap((node) => this.#historyOf(node) ?? []);
  }

  /** Call this after each interval of the node's own history. */
  share(peers: HistoryPeers): void {
    const latest = { ageMs: 0, samples: this.#own.samples.slice(-1) };
    this.#merge(RECEIVER, latest);
    for (const [node, { endedAt }] of this.#nodes)
      if (this.#clock.monotonic() - endedAt > HISTORY_MS) this.#nodes.delete(node);
    send(peers, peers.alive(), SENDER, latest);
    for (const peer of [...this.#behind].slice(0, PEERS_PER_INTERVAL)) this.#catchUp(peer, peers);
  }

  /**
   * The peer gets its histories later. When a partition heals, the nodes need their CPU for the counters, and the links
   * come up one by one, so each would carry the histories of all nodes that are still missing.
   */
  linkUp(peer: NodeId): void {
    this.#behind.add(peer);
  }

  /** Throws a MalformedError. */
  receive(from: NodeId, { payload }: ApplicationMessage): void {
    const { about, ...history } = parseJson(messageSchema, 'history', payload.toString());
    this.#merge(about === SENDER ? from : about, history);
  }

  /** Sends a peer what it may have missed or lost, unless another node will. */
  #catchUp(peer: NodeId, peers: HistoryPeers): void {
    this.#behind.delete(peer);
    const alive = peers.alive();
    for (const node of this.#nodes.keys()) {
      if (node !== peer && alive.has(node)) continue;
      const about = node === RECEIVER ? SENDER : node === peer ? RECEIVER : node;
      send(peers, [peer], about, this.#historyOf(node) as NodeHistory);
    }
  }

  #historyOf(node: string): NodeHistory | undefined {
    const known = this.#nodes.get(node);
    return known && { ageMs: this.#clock.monotonic() - known.endedAt, samples: known.samples };
  }

  #merge(node: string, { ageMs, samples }: NodeHistory): void {
    const known = this.#nodes.get(node) ?? { endedAt: -Infinity, samples: [] };
    const endedAt = this.#clock.monotonic() - ageMs;
    const latest = endedAt > known.endedAt ? (samples.at(-1)?.time ?? Infinity) : Infinity;
    // The node's clock may have been set back.
    const kept = known.samples.filter(({ time }) => time <= latest);
    const byTime = new Map([...kept, ...samples].map((sample) => [sample.time, sample]));
    const merged = [...byTime.values()].sort((a, b) => a.time - b.time).slice(-MAX_SAMPLES);
    const since = (merged.at(-1)?.time ?? 0) - HISTORY_MS;
    const recent = merged.filter(({ time }) => time > since);
    this.#nodes.set(node, { endedAt: Math.max(known.endedAt, endedAt), samples: recent });
  }
}

function send(peers: HistoryPeers, to: Iterable<NodeId>, about: string, history: NodeHistory): void {
  if (history.samples.every(isIdle)) return;
  const payload = Buffer.from(JSON.stringify({ about, ...history }));
  for (const peer of to) peers.sendApplicationMessage(peer, { kind: PEER_MESSAGES.requestCounts, payload });
}

function isIdle({ counted, pending, rejected, failed, reads }: Sample): boolean {
  return counted + pending + rejected + failed + reads === 0;
}
