/**
 * Runs the commands that talk to one node at a time, such as those that stream or administer. The npm client decides whose turn it
 * is, and how long it gets. This adds what only a command needs: it avoids empty nodes, and tells the user why it skips one.
 */
import { Nodes } from '../../../clients/js/src/nodes.ts';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { loopbackHint } from './advice.ts';
import {
  fetchNode,
  isTransient,
  NoResponseError,
  reasonIn,
  requestNode,
  token,
  UnavailableError,
  urlOf,
} from './request.ts';
import type { Target, Targets } from './targets.ts';

/**
 * How long a command waits for one node. Unlike a long-lived client, it doesn't know the distances, and must first connect:
 * with TLS between continents, a write takes a second.
 */
export const NODE_TIMEOUT_MS = 1_500;
/** How often a node must show that it is alive during a long request. */
const LIVENESS_INTERVAL_MS = 1_000;

export interface NodeProbe {
  readonly node: Target;
  /** A `rejected` node has usually lost its data. */
  readonly state: 'ready' | 'not ready' | 'rejected' | 'unconfigured' | 'unreachable';
  /** Why the node is in that state. */
  readonly reason: string;
}

/** Never rejects. */
export async function probe(node: Target, signal?: AbortSignal, clock = SYSTEM_CLOCK): Promise<NodeProbe> {
  try {
    const response = await requestNode(node, '/readyz', { signal, clock });
    const { status, code } = response;
    const reason = reasonIn(response) || `it returned ${status}`;
    if (code === 'not-configured') return { node, state: 'unconfigured', reason: 'it is not configured yet' };
    if (code === 'node-rejected') return { node, state: 'rejected', reason };
    // Many web servers respond to any path with 200.
    if (status === 200 && !reason.startsWith('ready'))
      return { node, state: 'not ready', reason: 'it does not respond like a Quorate node' };
    return { node, state: status === 200 ? 'ready' : 'not ready', reason };
  } catch (error) {
    return { node, state: 'unreachable', reason: (error as Error).message };
  }
}

/** The npm client's view of `targets`. */
export function nodesOf(targets: Targets, clock = SYSTEM_CLOCK): Nodes {
  return new Nodes(
    clock,
    targets.map((one) => urlOf(one)),
    NODE_TIMEOUT_MS,
    fetchNode,
    token,
  );
}

/** Probes `targets` until one is ready, or in a second round, until one is a member. `probes` gets the latest result of each. */
async function findMember(
  targets: Targets,
  probes: Map<Target, NodeProbe>,
  clock: Clock,
): Promise<Target | undefined> {
  const nodes = nodesOf(targets, clock);
  let turns = 0;
  for await (const { node, timeoutMs } of nodes.attempts('', Infinity, { keepsOrder: true })) {
    const target = targets.find((one) => new URL(urlOf(one)).href === new URL(node.url).href) as Target;
    const found = await probe(target, clock.timeout(timeoutMs), clock);
    probes.set(target, found);
    const isMember = found.state === 'not ready';
    turns += 1;
    if (found.state === 'ready' || (isMember && turns > nodes.size)) return target;
    if (turns === 2 * nodes.size) break;
    node.coolDown(isMember);
  }
  return undefined;
}

/** `signal` aborts if the node hangs and there are others to try. */
type NodeCall<T> = (node: Target, signal?: AbortSignal) => Promise<T>;

/** A snapshot can take long to start, so silence alone doesn't show that a node is hung. */
async function whileAlive<T>(node: Target, attempt: NodeCall<T>, clock: Clock): Promise<T> {
  const [finished, hung] = [new AbortController(), new AbortController()];
  const { signal } = finished;
  const monitor = async () => {
    for (;;) {
      await clock.pause(LIVENESS_INTERVAL_MS, { signal });
      await requestNode(node, '/livez', { signal, clock });
    }
  };
  // A node that is shutting down refuses new connections, but may still finish the request.
  monitor().catch((error) => !signal.aborted && error.code === 'ETIMEDOUT' && hung.abort());
  return attempt(node, hung.signal).finally(() => finished.abort());
}

export class Failover {
  readonly #nodes: Targets;
  readonly #clock: Clock;
  /** The node that served the last request, which gets the next one without a probe. */
  #current: Target | undefined;
  /** The nodes whose failure has been printed. */
  readonly #reported = new Set<Target>();

  constructor(nodes: Targets, clock = SYSTEM_CLOCK) {
    this.#clock = clock;
    this.#nodes = nodes;
  }

  /**
   * Runs `attempt` at most once per node, until it succeeds or fails with an error that is not `isTransient`. So it must
   * throw a transient error only if it is safe to repeat. Rejects with a transient error if no node is left.
   */
  async run<T>(attempt: NodeCall<T>): Promise<T> {
    const [only] = this.#nodes as [Target];
    if (this.#nodes.length === 1) return attempt(only).catch((error) => suggestAnother(only, error));
    const failures = new Map<Target, string>();
    for (;;) {
      const node = this.#current ?? (await this.#choose(failures));
      this.#current = node;
      try {
        return await whileAlive(node, attempt, this.#clock);
      } catch (error) {
        if (!isTransient(error)) throw error;
        failures.set(node, error.message);
        this.reset();
      }
    }
  }

  /** Makes the next request choose its node again. */
  reset(): void {
    this.#current = undefined;
  }

  /** `failures` has the reason for each node that was already tried. */
  async #choose(failures: ReadonlyMap<Target, string>): Promise<Target> {
    const [left, latest] = [this.#nodes.filter((node) => !failures.has(node)), new Map<Target, NodeProbe>()];
    const member = left.length === 0 ? undefined : await findMember(left, latest, this.#clock);
    const probes = [...latest.values()];
    const first = (state: NodeProbe['state']) => probes.find((one) => one.state === state)?.node;
    // An empty node would report that there is no cluster, so it never stands in for one that may be a member.
    const areAllEmpty = failures.size === 0 && first('unreachable') === undefined;
    const empty = areAllEmpty ? (first('rejected') ?? first('unconfigured')) : undefined;
    const chosen = member ?? empty;
    const reasons = [...failures, ...probes.map(({ node, reason }) => [node, reason] as const)];
    if (chosen === undefined) {
      const lines = ['no node could serve the request:', ...reasons.map(describe)].join('\n  ');
      const isSilent = failures.size === 0 && probes.every(({ state }) => state === 'unreachable');
      throw new UnavailableError(lines + (isSilent ? loopbackHint(this.#nodes) : ''));
    }
    for (const [node, reason] of reasons) {
      if (node === chosen) break;
      if (!this.#reported.has(node)) console.error(`Trying ${chosen}, because ${describe([node, reason])}`);
      this.#reported.add(node);
    }
    return chosen;
  }
}

function suggestAnother(node: Target, error: unknown): never {
  if (error instanceof NoResponseError)
    error.message += `; use --node ADDRESS to try another node${error.code === 'ECONNREFUSED' ? loopbackHint([node]) : ''}`;
  throw error;
}

export function describe([node, reason]: readonly [Target, string]): string {
  return reason.startsWith(`${node} `) ? reason : `${node} is unavailable: ${reason}`;
}

/** `Failover.run` for a command that makes one attempt. */
export function failOver<T>(nodes: Targets, attempt: NodeCall<T>, clock = SYSTEM_CLOCK): Promise<T> {
  return new Failover(nodes, clock).run(attempt);
}
