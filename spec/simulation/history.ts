import type { Configuration } from '../../src/cluster/configuration.ts';
import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterState } from '../../src/counter/state.ts';
import { compareVotes, epochOf, type NodeId, type Vote, type VoteId } from '../../src/paxos/ballot.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import { begin, InvariantViolation, type Operation } from '../history/operation.ts';
import { Violation } from './violation.ts';

/** An outside observer's view: client operations, durable writes and every message sent. */
export class History {
  readonly operations: Operation[] = [];
  /** Increments that were acknowledged with 202. */
  readonly recorded: Operation[] = [];
  /** Nodes that an operator asked the cluster to forget. */
  readonly forgotten = new Set<NodeId>();
  /** How often each event occurred, for faults and outcomes that depend on what the nodes do. */
  readonly eventCounts = new Map<string, number>();
  /** Chosen votes per counter. */
  readonly chosen = new Map<string, Vote<CounterState>[]>();
  readonly #majority: number;
  /** Keyed by epoch, starting with epoch 2. */
  readonly #configurations = new Map<number, Configuration>();
  readonly #chosen = new Map<string, Vote<CounterState>>();
  readonly #proposed = new Map<string, Vote<CounterState>>();
  readonly #accepted = new Map<string, Set<NodeId>>();
  /** The last vote on each disk, by node and counter. */
  readonly #stored = new Map<string, VoteId>();
  readonly #increments = new Map<string, number>();

  constructor(nodes: number) {
    // Deliberately does not use the protocol's `majority`, which is under test.
    this.#majority = (nodes >> 1) + 1;
  }

  /** The latest configuration that any node has entered, or null during the first epoch. */
  get latest(): Configuration | null {
    return [...this.#configurations.values()].at(-1) ?? null;
  }

  /** Null for the first epoch. */
  configuration(epoch: number): Configuration | null {
    return this.#configurations.get(epoch) ?? null;
  }

  /**
   * Records that a node entered an epoch, and checks that the epoch has only one configuration. Returns
   * whether the node is the first to enter it.
   */
  enter(configuration: Configuration): boolean {
    const { epoch } = configuration;
    if (epoch === 1) return false;
    const known = this.#configurations.get(epoch);
    if (known !== undefined && JSON.stringify(known) !== JSON.stringify(configuration))
      throw new Violation('one configuration', `epoch ${epoch} has two configurations`);
    this.#configurations.set(epoch, configuration);
    return known === undefined;
  }

  /** Whether an operator's request to forget `node` has been decided. */
  isForgotten(node: NodeId): boolean {
    return this.forgotten.has(node) && this.latest?.gone.includes(node) === true;
  }

  /** From now on, the increments that `node` acknowledged with 202 are allowed to be lost. */
  release(node: NodeId): void {
    for (const operation of this.recorded)
      if (operation.node === node && operation.outcome === 'recorded') operation.outcome = 'unknown';
  }

  /**
   * Each increment gets its own octal digit, so a total shows which increments it includes and how many
   * times.
   */
  nextAmount(counter: string): bigint {
    const before = this.#increments.get(counter) ?? 0;
    this.#increments.set(counter, before + 1);
    return 8n ** BigInt(before);
  }

  count(fault: string): void {
    this.eventCounts.set(fault, (this.eventCounts.get(fault) ?? 0) + 1);
  }

  begin(kind: Operation['kind'], node: NodeId, counter: string, amount: bigint, start: number): Operation {
    const operation = begin({ kind, node, counter, amount, start });
    this.operations.push(operation);
    return operation;
  }

  /** Records a message sent by `from`. An `accepted` implies that the vote is durable there. */
  sent(from: NodeId, counter: string, message: CounterMessage): void {
    if (message.type === 'accept') this.#propose(counter, message.vote);
    else if (message.type === 'accepted') this.accepted(from, counter, message);
  }

  /** Records that `node` has written this register to disk. */
  stored(node: NodeId, counter: string, { promise, vote, chosen }: CounterRegister): void {
    // A vote from an earlier epoch was transferred, which does not count as accepting it.
    if (vote !== null && promise !== null && epochOf(promise) === epochOf(vote.ballot)) {
      this.#stored.set(`${node} ${counter}`, vote);
      // A single-node cluster proposes without sending a message.
      if (vote.ballot.node === node) this.#propose(counter, vote);
      this.accepted(node, counter, vote);
    }
    if (chosen !== null && !this.isChosen(counter, chosen))
      throw new Violation('learned', `${node} has learned ${nameOf(counter, chosen)}, which was not chosen`);
  }

  /** The vote with this ID, if it was chosen. */
  chosenVote(counter: string, id: VoteId): Vote<CounterState> | null {
    return this.#chosen.get(nameOf(counter, id)) ?? null;
  }

  /** Checks that `node` may report 0. Anything chosen before its epoch should have been transferred to it. */
  isNew(node: NodeId, counter: string, epoch: number): void {
    const former = this.chosen.get(counter)?.find(({ ballot }) => epochOf(ballot) < epoch);
    if (former !== undefined)
      throw new Violation(
        'shown',
        `${node} returned 0 in epoch ${epoch}, but ${nameOf(counter, former)} was chosen`,
      );
  }

  /**
   * Whether a vote that a node reports as chosen really is. A proposer's own acceptor replies without a
   * visible message. If it accepts two votes in a row, they may share a flush, and then only the second
   * reaches the disk.
   */
  isChosen(counter: string, id: VoteId): boolean {
    if (this.chosenVote(counter, id) !== null) return true;
    const { node } = id.ballot;
    const isOvertaken = compareVotes(this.#stored.get(`${node} ${counter}`) ?? null, id) > 0;
    if (!isOvertaken || !this.#proposed.has(nameOf(counter, id))) return false;
    this.accepted(node, counter, id);
    return this.chosenVote(counter, id) !== null;
  }

  #propose(counter: string, vote: Vote<CounterState>): void {
    const key = nameOf(counter, vote);
    const other = this.#proposed.get(key);
    const gone = this.#configurations.get(epochOf(vote.ballot))?.gone ?? [];
    if (gone.some((node) => vote.state.origins.get(node) !== undefined))
      throw new Violation('gone', `${key} still has records from a node that is gone`);
    if (other === undefined) this.#proposed.set(key, vote);
    else if (!isSame(other.state, vote.state))
      throw new InvariantViolation(`${key} carries two different states`);
  }

  /** Records that `from` durably holds this vote. */
  accepted(from: NodeId, counter: string, id: VoteId): void {
    const key = nameOf(counter, id);
    const acceptors = this.#accepted.get(key) ?? new Set();
    this.#accepted.set(key, acceptors);
    const voters = this.#configurations.get(epochOf(id.ballot))?.voters;
    if (voters?.every((voter) => voter.id !== from)) return;
    const isNews = acceptors.size !== acceptors.add(from).size;
    const majority = voters === undefined ? this.#majority : (voters.length >> 1) + 1;
    if (!isNews || acceptors.size !== majority) return;
    const vote = this.#proposed.get(key);
    if (vote === undefined) throw new InvariantViolation(`${key} is accepted, but no node proposed it`);
    this.#chosen.set(key, vote);
    const chosen = this.chosen.get(counter) ?? [];
    this.chosen.set(counter, chosen);
    chosen.push(vote);
    chosen.sort(compareVotes);
  }
}

export function nameOf(counter: string, { ballot, slot }: VoteId): string {
  return `${counter} ${ballot.round}.${ballot.node}/${slot}`;
}

function isSame(a: CounterState, b: CounterState): boolean {
  if (a === b) return true;
  if (a.total !== b.total || a.origins.size !== b.origins.size) return false;
  return [...a.origins].every(([origin, { number, total }]) => {
    const other = b.origins.get(origin);
    return (
      other?.total === total &&
      other.number.incarnation === number.incarnation &&
      other.number.sequence === number.sequence
    );
  });
}
