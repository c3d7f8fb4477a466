import type { NodeId } from '../../src/paxos/ballot.ts';
import { isWithin } from '../history/digits.ts';
import { describe, InvariantViolation, type Operation } from '../history/operation.ts';
import type { Cluster } from './cluster.ts';
import { unchanged } from './invariants/changed.ts';
import type { World } from './world.ts';

/** Milliseconds of virtual time that a healed cluster has to answer open requests, to count, and to agree. */
const SETTLES_IN = 8_000;
const SERVES_IN = 1_000;
const READS_IN = 4_000;
const SHOWS_IN = 1_000;
/** Milliseconds in which two proposers must end a duel that began before the faults stopped. */
const CALMS_IN = 3_000;
/**
 * Milliseconds that a 202 may take to be counted. A leader that has no majority yet may drop a batch. The origin sends
 * it again after twice the longest adaptive timeout, by its own slow clock.
 */
const COUNTS_IN = 15_000;
/** Milliseconds until the last change is carried over and the removed nodes have ended, after all the above. */
const CHANGES_IN = 5_000;
const LOOKS_EVERY = 50;

/** Lets time pass until `isTrue`, for at most `within`; returns whether it is. */
function passes({ agenda }: World, within: number, isTrue: () => boolean): boolean {
  const end = agenda.now + within;
  while (!isTrue() && agenda.now < end) agenda.runUntil(Math.min(end, agenda.now + LOOKS_EVERY));
  return isTrue();
}

/** Waits until every request is answered, and all links are up that can be. */
export function converge(world: World, cluster: Cluster): void {
  const { operations } = world.history;
  const pending = () => operations.find(({ outcome }) => outcome === 'pending');
  passes(world, SETTLES_IN, () => pending() === undefined && cluster.network.isSettled);
  const unanswered = pending();
  if (unanswered !== undefined) throw new InvariantViolation(`${describe(unanswered)}: never answered`);
  if (!cluster.network.isSettled) throw new InvariantViolation('some links never come up');
  passes(world, COUNTS_IN, () => uncounted(world) === undefined);
  world.agenda.runUntil(world.agenda.now + CALMS_IN);
  const lost = uncounted(world);
  if (lost !== undefined) throw new InvariantViolation(`${describe(lost)}, and not counted after heal`);
}

/** An increment that was answered 202 must be counted once a majority can be reached, without any further request. */
function uncounted(world: World): Operation | undefined {
  return world.history.recorded.find((one) => one.outcome === 'recorded' && !isCounted(world, one));
}

function isCounted({ history }: World, { counter, amount }: Operation): boolean {
  return isWithin(amount, history.chosen.get(counter)?.at(-1)?.state.total ?? 0n);
}

/** A node that was just added starts a moment later. */
function awaitMembers(world: World, cluster: Cluster): void {
  const isRunning = (node: NodeId) => cluster.host(node).life !== null;
  passes(world, SETTLES_IN, () => cluster.members.every(isRunning) && cluster.network.isSettled);
}

/** Every node counts again, in time. An abandoned change of the nodes may be finished just now: then clients try again. */
export function serveEverywhere(world: World, cluster: Cluster, counters: readonly string[]): void {
  awaitMembers(world, cluster);
  const { operations, latest } = world.history;
  const before = operations.length;
  for (const counter of counters) for (const node of cluster.members) cluster.increment(node, counter, null);
  const isServed = () => operations.slice(before).every(({ outcome }) => outcome === 'counted');
  if (passes(world, SERVES_IN, isServed)) return;
  if (world.history.latest !== latest) {
    serveEverywhere(world, cluster, counters);
    return;
  }
  const unserved = operations.slice(before).find(({ outcome }) => outcome !== 'counted');
  if (unserved !== undefined) throw new InvariantViolation(`after heal, ${describe(unserved)}`);
}

/** Reads at every node. Each counter must have one total, in consistent and in local reads. */
export function readEverywhere(
  world: World,
  cluster: Cluster,
  counters: readonly string[],
): Map<string, bigint> {
  awaitMembers(world, cluster);
  const { operations } = world.history;
  const before = operations.length;
  const told = () => operations.slice(before);
  const open = operations.filter((one) => one.outcome === 'unknown' && !isCounted(world, one));
  for (const counter of counters) for (const node of cluster.members) cluster.read(node, counter, false);
  passes(world, READS_IN, () => told().every(({ outcome }) => outcome !== 'pending'));
  // Within a second of a healed partition all agree, and the last increment was counted just now.
  world.agenda.runUntil(world.agenda.now + SHOWS_IN);
  for (const counter of counters) for (const node of cluster.members) cluster.value(node, counter);
  passes(world, SHOWS_IN, () => told().every(({ outcome }) => outcome !== 'pending'));
  // An increment with an unknown outcome may be counted at any time, also between two of these reads.
  if (open.some((one) => isCounted(world, one))) return readEverywhere(world, cluster, counters);
  const finals = new Map<string, bigint>();
  for (const operation of told()) {
    const { counter, outcome, value } = operation;
    const total = finals.get(counter) ?? value;
    if (outcome !== 'read' || total !== value)
      throw new InvariantViolation(`after heal, ${describe(operation)}, elsewhere 0o${total.toString(8)}`);
    finals.set(counter, value);
  }
  return finals;
}

export function finishChanges(world: World, cluster: Cluster): void {
  passes(world, CHANGES_IN, () => unchanged(cluster) === null);
  const left = unchanged(cluster);
  if (left !== null) throw new InvariantViolation(left);
}
