import type { Configuration } from '../../src/cluster/configuration.ts';
import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterState } from '../../src/counter/state.ts';
import { compareVotes, epochOf, type NodeId, type Vote, type VoteId } from '../../src/paxos/ballot.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import { begin, InvariantViolation, type Operation } from '../history/operation.ts';
import { Violation } from './violation.ts';

/** The view from outside the nodes: the clients' operations, the durable writes, and every message that left. */
export class History {
  readonly operations: Operation[] = [];
  /** Increments that were answered 202. */
  readonly recorded: Operation[] = [];
  /** Nodes that operators asked to give up. */
  readonly forgotten = new Set<NodeId>();
  /** How often each fault struck, for faults that depend on the nodes' actions. */
  readonly struck = new Map<string, number>();
  /** Chosen votes per counter. */
  readonly chosen = new Map<string, Vote<CounterState>[]>();
  readonly #majority: number;
  /** By epoch, from the second on. */
  readonly #configurations = new Map<number, Configuration>();
  readonly #chosen = new Map<string, Vote<CounterState>>();
  readonly #proposed = new Map<string, Vote<CounterState>>();
  readonly #accepted = new Map<string, Set<NodeId>>();
  /** The last vote on each disk, by node and counter. */
  readonly #stored = new Map<string, VoteId>();
  readonly #increments = new Map<string, number>();

  constructor(nodes: number) {
    // Not computed by the protocol's `majority`: that function is under test.
    this.#majority = (nodes >> 1) + 1;
  }

  /** The latest configuration that a node is in; null while the nodes are the first ones. */
  get latest(): Configuration | null {
    return [...this.#configurations.values()].at(-1) ?? null;
  }

  /** Null: the nodes of that epoch are the first ones. */
  configuration(epoch: number): Configuration | null {
    return this.#configurations.get(epoch) ?? null;
  }

  /**
   * Notes that a node has entered that epoch, which must have one configuration. Returns whether it is the first node
   * there.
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

  /** Whether an operator gave `node` up, and that was decided. */
  isGivenUp(node: NodeId): boolean {
    return this.forgotten.has(node) && this.latest?.gone.includes(node) === true;
  }

  /** From now on, the increments that `node` has answered 202 may be lost. */
  release(node: NodeId): void {
    for (const operation of this.recorded)
      if (operation.node === node && operation.outcome === 'recorded') operation.outcome = 'unknown';
  }

  /** Digits in base 8: each increment of a counter has its own, so that a total tells what is in it, and how often. */
  nextAmount(counter: string): bigint {
    const before = this.#increments.get(counter) ?? 0;
    this.#increments.set(counter, before + 1);
    return 8n ** BigInt(before);
  }

  strike(fault: string): void {
    this.struck.set(fault, (this.struck.get(fault) ?? 0) + 1);
  }

  begin(kind: Operation['kind'], node: NodeId, counter: string, amount: bigint, start: number): Operation {
    const operation = begin({ kind, node, counter, amount, start });
    this.operations.push(operation);
    return operation;
  }

  /** A message that leaves `from`: a vote that is accepted is durable there. */
  sent(from: NodeId, counter: string, message: CounterMessage): void {
    if (message.type === 'accept') this.#propose(counter, message.vote);
    else if (message.type === 'accepted') this.accepted(from, counter, message);
  }

  /** Notes that `node` has this register on its disk. */
  stored(node: NodeId, counter: string, { promise, vote, chosen }: CounterRegister): void {
    // A vote of an earlier epoch was carried over: the node has not accepted it.
    if (vote !== null && promise !== null && epochOf(promise) === epochOf(vote.ballot)) {
      this.#stored.set(`${node} ${counter}`, vote);
      // A cluster of one node proposes without a message.
      if (vote.ballot.node === node) this.#propose(counter, vote);
      this.accepted(node, counter, vote);
    }
    if (chosen !== null && !this.isChosen(counter, chosen))
      throw new Violation('learned', `${node} has learned ${nameOf(counter, chosen)}, which was not chosen`);
  }

  /** The vote of that name, if it was chosen. */
  chosenVote(counter: string, id: VoteId): Vote<CounterState> | null {
    return this.#chosen.get(nameOf(counter, id)) ?? null;
  }

  /** `node` says 0: nothing may have been chosen before its epoch, since it has carried that over. */
  isNew(node: NodeId, counter: string, epoch: number): void {
    const former = this.chosen.get(counter)?.find(({ ballot }) => epochOf(ballot) < epoch);
    if (former !== undefined)
      throw new Violation(
        'shown',
        `${node} says 0 in epoch ${epoch}, but ${nameOf(counter, former)} was chosen`,
      );
  }

  /**
   * Whether a vote that a node reports as chosen really is. A proposer hears of its own acceptor without a message. Two
   * votes that this acceptor took in a row may become durable in one flush, and then the disk has only the second.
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
      throw new Violation('gone', `${key} keeps what a node that is gone has sent`);
    if (other === undefined) this.#proposed.set(key, vote);
    else if (!isSame(other.state, vote.state))
      throw new InvariantViolation(`${key} carries two different states`);
  }

  /** `from` holds that vote, durably. */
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
