/** Derives the dashboard's view from the nodes' status. It doesn't use the DOM, so the CLI and the tests can use it. */
import type { Status } from '../src/protocols/http/routes/status.ts';

/** The serving node's response, and each peer's, or null if that peer didn't respond. */
export interface FromNodes<T> {
  readonly own: T;
  readonly others: Readonly<Record<string, T | null>>;
}

/** The response of `GET /dashboard/nodes`. */
export type ClusterStatus = FromNodes<Status>;

export interface NodeView {
  /** The node's label in the diagram, starting at 1. */
  readonly number: number;
  readonly address: string;
  readonly isOwn: boolean;
  /**
   * `slow` means that some node has stopped waiting for it, and `relayed` that the serving node reaches it through a peer.
   * `cut off` means that other nodes can reach it, but the serving node can't.
   */
  readonly state: 'up' | 'slow' | 'relayed' | 'cut off' | 'down';
  /** Whether the serving node's link to it is up. */
  readonly isLinked: boolean;
  /** Why its links are down although it is running, according to any node. */
  readonly rejection: string | null;
  /** When it became unreachable, as a Unix time in milliseconds. */
  readonly since: number | null;
  readonly carriedOver: number;
  /** Null while the node is unreachable. */
  readonly status: Status | null;
  readonly rates: Rates | null;
}

export interface LinkView {
  readonly from: number;
  readonly to: number;
  readonly state: 'up' | 'relayed' | 'down' | 'unknown';
  /** The address of the node that relays its messages. */
  readonly via: string | null;
  readonly since: number | null;
}

/** Cluster-wide figures at one point in time: requests per second, and latencies in seconds. */
export interface Point {
  /** Milliseconds on the monotonic clock. */
  readonly at: number;
  readonly counted: number;
  /** Increments that were stored on one node, to be committed later. */
  readonly pending: number;
  /** Writes that a limit, a bound or a condition rejected. */
  readonly rejected: number;
  /** Writes that were not applied for another reason, or whose outcome is unknown. */
  readonly failed: number;
  readonly reads: number;
  /** The mean of the writes that a majority decided, or null if there were none. */
  readonly latency: number | null;
  readonly p99: number | null;
}

export interface Rates extends Omit<Point, 'at'> {
  /** The counted and the pending ones. */
  readonly increments: number;
  readonly flush: number | null;
}

const DECISIONS = ['admitted', 'rejected', 'over-limit', 'unjudged', 'conflicts'] as const;
type Decisions = Record<(typeof DECISIONS)[number], number>;

/** The sum over the nodes that responded. */
export interface PolicyView {
  readonly name: string;
  /** There are several while the nodes' files differ. */
  readonly modes: string[];
  /** Per second. */
  readonly rates: Decisions;
  /** Since each node started. */
  readonly totals: Decisions;
}

export interface View {
  readonly cluster: ClusterStatus;
  readonly nodes: readonly NodeView[];
  readonly links: readonly LinkView[];
  readonly policies: readonly PolicyView[];
  /** About one per second, oldest first. The last one is current. */
  readonly points: readonly Point[];
  /** The most counters with pending increments on any node. Nodes may list the same ones, so they can't be added up. */
  readonly backlog: number;
}

/** The time range of the charts. */
export const MAX_RANGE_MS = 600_000;
/** Points that are further apart than this have a gap between them. */
export const MAX_GAP_MS = 6_000;
/** Rates cover the last second. Quantiles use a longer window, because they need more samples. */
const RATE_MS = 1_000;
const QUANTILE_MS = 3_000;

interface Sample {
  readonly at: number;
  readonly status: Status;
}

export class Model {
  /** Each address's samples from the last QUANTILE_MS, oldest first. */
  readonly #samples = new Map<string, Sample[]>();
  #points: Point[] = [];
  #startedAt: number | null = null;

  /** Adds a sample and returns the updated view. `now` is a monotonic time in milliseconds. */
  update(cluster: ClusterStatus, now: number): View {
    const { own } = cluster;
    const statuses = new Map<string, Status>();
    for (const { address, reachableSince } of own.nodes) {
      const status = address === own.node ? own : (cluster.others[address] ?? null);
      if (status !== null) this.#addSample(address, { at: now, status });
      const latest = this.#samples.get(address)?.at(-1);
      // Tolerate a late response as long as the node's link is up.
      if (latest !== undefined && reachableSince !== undefined && now - latest.at < RATE_MS)
        statuses.set(address, latest.status);
    }
    const hasLinks = own.nodes.some(({ reachableSince }) => reachableSince !== undefined);
    const nodes = own.nodes.map((node, index): NodeView => {
      const { address, carriedOver, reachableSince, unreachableSince } = node;
      const status = reachableSince === undefined ? null : (statuses.get(address) ?? null);
      const state = stateOf(node, statuses);
      return {
        number: index + 1,
        address,
        isOwn: address === own.node && (reachableSince !== undefined || !hasLinks),
        state,
        isLinked: reachableSince !== undefined,
        rejection: state === 'down' ? rejectionOf([own, ...statuses.values()], address) : null,
        since: state === 'up' || unreachableSince === undefined ? null : Date.parse(unreachableSince),
        carriedOver,
        status,
        rates: status === null ? null : ratesOf([this.#samples.get(address) ?? []]),
      };
    });
    const responding = nodes.filter(({ status }) => status !== null);
    const samples = responding.map(({ address }) => this.#samples.get(address) ?? []);
    const rates = ratesOf(samples);
    const backlog = Math.max(0, ...responding.map(({ status }) => status?.pending ?? 0));
    this.#startedAt ??= now;
    // Rates need a full window of samples.
    const points = now - this.#startedAt >= RATE_MS ? [...this.#points, { ...rates, at: now }] : this.#points;
    if (now - (this.#points.at(-1)?.at ?? -Infinity) >= RATE_MS)
      this.#points = points.filter(({ at }) => now - at <= MAX_RANGE_MS);
    return {
      cluster,
      nodes,
      links: linksOf(nodes, own.nodes),
      policies: policiesOf(samples),
      points,
      backlog,
    };
  }

  /** Fills in the times that this model has no points for. The others stay, because they are more detailed. */
  backfill(history: readonly Point[]): void {
    const missing = history.filter(({ at }) => !this.#points.some((own) => Math.abs(own.at - at) < RATE_MS));
    this.#points = [...this.#points, ...missing].sort((a, b) => a.at - b.at);
  }

  #addSample(address: string, sample: Sample): void {
    const isSameProcess = ({ status }: Sample) => status.started === sample.status.started;
    const earlier = (this.#samples.get(address) ?? []).filter(isSameProcess);
    const first = earlier.findLastIndex(({ at }) => sample.at - at >= QUANTILE_MS);
    this.#samples.set(address, [...earlier.slice(Math.max(0, first)), sample]);
  }
}

/** The first argument is the serving node's report, and `statuses` are those of the nodes that responded. */
function stateOf(member: Member, statuses: ReadonlyMap<string, Status>): NodeView['state'] {
  const { address, reachableSince, via } = member;
  const reports = [...statuses.values()].flatMap((status) => reportOn(member, status) ?? []);
  if (reachableSince !== undefined && reports.some(({ slow }) => slow)) return 'slow';
  if (reachableSince !== undefined && via !== undefined) return 'relayed';
  if (reachableSince !== undefined && statuses.has(address)) return 'up';
  return reports.some((one) => one.reachableSince !== undefined) ? 'cut off' : 'down';
}

function rejectionOf(statuses: readonly Status[], address: string): string | null {
  const reports = statuses.flatMap(({ nodes }) => nodes);
  return reports.find((one) => one.address === address && one.rejection !== undefined)?.rejection ?? null;
}

function linksOf(nodes: readonly NodeView[], members: readonly Member[]): LinkView[] {
  const viewOf = ({ status }: NodeView, { number }: NodeView) =>
    status === null ? undefined : reportOn(members[number - 1] as Member, status);
  return nodes.flatMap((a, index) =>
    nodes.slice(index + 1).map((b): LinkView => {
      const views = [viewOf(a, b), viewOf(b, a)].filter((view) => view !== undefined);
      const broken = views.find(({ unreachableSince }) => unreachableSince !== undefined);
      const since = (broken?.unreachableSince ?? views[0]?.reachableSince) || null;
      const via = views.find((view) => view.via !== undefined)?.via ?? null;
      const working = via === null ? 'up' : 'relayed';
      return {
        from: a.number,
        to: b.number,
        state: broken !== undefined ? 'down' : views.length > 0 ? working : 'unknown',
        via,
        since: since === null ? null : Date.parse(since),
      };
    }),
  );
}

type Member = Status['nodes'][number];

/** A member may have moved to the address of a dead one. But a node doesn't know the ID of a peer that it has never met. */
function reportOn({ address, id }: Member, { nodes }: Status): Member | undefined {
  const listed = nodes.filter((one) => one.address === address);
  return listed.find((one) => one.id === id) ?? listed[0];
}

/** Aggregates the samples of several nodes. */
function ratesOf(nodes: readonly (readonly Sample[])[]): Rates {
  const rates = { counted: 0, pending: 0, rejected: 0, failed: 0, reads: 0 };
  const times: { [kind in 'increments' | 'flushes']: number[] } = { increments: [], flushes: [] };
  const decided = { count: 0, seconds: 0 };
  let bounds: readonly number[] = [];
  for (const samples of nodes) {
    const last = samples.at(-1);
    const first = samples.findLast(({ at }) => last !== undefined && last.at - at >= RATE_MS) ?? samples[0];
    const oldest = samples[0];
    if (last === undefined || first === undefined || oldest === undefined || first === last) continue;
    const seconds = last.status.uptime - first.status.uptime;
    const [before, after] = [totalsOf(first.status), totalsOf(last.status)];
    for (const kind of ['counted', 'pending', 'rejected', 'failed', 'reads'] as const)
      rates[kind] += (after[kind] - before[kind]) / seconds;
    // A node that can't commit responds quickly, so its latency would improve in an outage.
    const isCommitting = last.status.ready && last.status.decided.count > first.status.decided.count;
    for (const kind of isCommitting ? (['count', 'seconds'] as const) : [])
      decided[kind] += last.status.decided[kind] - first.status.decided[kind];
    bounds = last.status.times.bounds;
    for (const kind of isCommitting ? (['increments', 'flushes'] as const) : (['flushes'] as const))
      last.status.times[kind].forEach((count, index) => {
        const added = count - (oldest.status.times[kind][index] ?? 0);
        times[kind][index] = (times[kind][index] ?? 0) + added;
      });
  }
  return {
    ...rates,
    increments: rates.counted + rates.pending,
    latency: decided.count === 0 ? null : decided.seconds / decided.count,
    p99: quantile(0.99, times.increments, bounds),
    flush: quantile(0.99, times.flushes, bounds),
  };
}

/** The rates cover all of each node's samples, because a single policy may see few requests. */
function policiesOf(nodes: readonly (readonly Sample[])[]): PolicyView[] {
  const views = new Map<string, PolicyView>();
  const none = () => ({ admitted: 0, rejected: 0, 'over-limit': 0, unjudged: 0, conflicts: 0 });
  for (const samples of nodes) {
    const [first, last] = [samples[0]?.status, samples.at(-1)?.status];
    if (first === undefined || last === undefined) continue;
    const earlier = new Map(first.decisions.map((one) => [one.policy, one]));
    for (const latest of last.decisions) {
      const { policy: name, mode } = latest;
      const view: PolicyView = views.get(name) ?? { name, modes: [], rates: none(), totals: none() };
      views.set(name, view);
      if (!view.modes.includes(mode)) view.modes.push(mode);
      for (const kind of DECISIONS) {
        view.totals[kind] += latest[kind];
        const added = latest[kind] - (earlier.get(name) ?? latest)[kind];
        if (added > 0) view.rates[kind] += added / (last.uptime - first.uptime);
      }
    }
  }
  return [...views.values()];
}

function totalsOf({ increments, reads }: Status) {
  return {
    counted: increments.counted,
    pending: increments.recorded,
    rejected: increments.refused,
    failed: increments['not-counted'] + increments.unknown,
    reads: reads.local + reads.linearizable,
  };
}

/** Estimates a quantile by linear interpolation within its bucket, like Prometheus' histogram_quantile. */
export function quantile(q: number, counts: readonly number[], bounds: readonly number[]): number | null {
  const rank = q * counts.reduce((sum, count) => sum + count, 0);
  if (rank === 0) return null;
  let below = 0;
  for (const [index, count] of counts.entries()) {
    const [from = 0, to = from] = [bounds[index - 1], bounds[index]];
    if (below + count >= rank) return from + (to - from) * ((rank - below) / count);
    below += count;
  }
  return bounds.at(-1) ?? null;
}

export function roleOf({ isLeader, isPinned, priority }: Status): string {
  const role = isLeader ? 'leader' : 'follower';
  return isPinned ? `${role} (pinned)` : priority > 0 ? `${role} (priority ${priority})` : role;
}
