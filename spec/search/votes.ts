/**
 * The externally observed history: proposed votes, which nodes persisted them, and the responses to clients.
 * It is part of the search state, because later checks depend on it.
 */
import type { CounterState } from '../../src/counter/state.ts';
import { type Ballot, compareBallots, type NodeId, type Vote, type VoteId } from '../../src/paxos/ballot.ts';
import { isWithin } from '../history/digits.ts';
import { linearizable } from '../history/linearizable.ts';
import { InvariantViolation } from '../history/operation.ts';
import { recorded } from '../history/recorded.ts';
import { History } from '../simulation/history.ts';
import { chain } from '../simulation/invariants/chain.ts';
import { once } from '../simulation/invariants/once.ts';
import { type ClientHistory, COUNTER } from './clients.ts';
import { textOf } from './graph.ts';

/** A vote that was proposed, and the nodes that have accepted it. */
export interface ObservedVote {
  readonly vote: Vote<CounterState>;
  readonly acceptors: readonly NodeId[];
}

export interface Votes {
  /** Keyed by vote name. */
  readonly observed: ReadonlyMap<string, ObservedVote>;
  /** The names of the chosen votes. */
  readonly chosen: ReadonlySet<string>;
  /** The union of the increments in all chosen states. */
  readonly counted: bigint;
  readonly text: string;
}

export const NO_VOTES: Votes = { observed: new Map(), chosen: new Set(), counted: 0n, text: '' };

export function nameOf({ ballot, slot }: VoteId): string {
  return `${ballotName(ballot)}/${slot}`;
}

export function ballotName(ballot: Ballot | null): string {
  return ballot === null ? '-' : `${ballot.round}.${ballot.node}`;
}

/** A vote that is durable on a node, or was superseded by a higher vote in the same flush. */
export interface Accepted {
  readonly node: NodeId;
  readonly id: VoteId;
}

/** Adds the events of one step. Throws if that breaks an invariant. */
export function recordVotes(
  before: Votes,
  nodes: number,
  proposed: readonly Vote<CounterState>[],
  accepted: readonly Accepted[],
): Votes {
  const observed = new Map(before.observed);
  for (const vote of proposed) {
    const other = observed.get(nameOf(vote));
    if (other === undefined) observed.set(nameOf(vote), { vote, acceptors: [] });
    else if (textOf(other.vote.state) !== textOf(vote.state))
      throw new InvariantViolation(`${nameOf(vote)} carries two different states`);
  }
  for (const { node, id } of accepted) {
    const one = observed.get(nameOf(id));
    if (one === undefined) throw new InvariantViolation(`${nameOf(id)} is accepted, but no node proposed it`);
    const acceptors = [...new Set([...one.acceptors, node])].sort();
    observed.set(nameOf(id), { vote: one.vote, acceptors });
  }
  const text = [...observed]
    .map(([name, { vote, acceptors }]) => `${name}${textOf(vote.state)}${acceptors.join('')}`)
    .sort()
    .join(' ');
  return text === before.text ? before : { ...chosenOf(observed, nodes), observed, text };
}

/** Determines the chosen votes with the simulation's bookkeeping, and checks its invariants on them. */
function chosenOf(observed: ReadonlyMap<string, ObservedVote>, nodes: number) {
  const history = new History(nodes);
  for (const { vote, acceptors } of observed.values()) {
    history.sent(vote.ballot.node, COUNTER, { type: 'accept', vote });
    for (const acceptor of acceptors) history.accepted(acceptor, COUNTER, vote);
  }
  chain(history);
  once(history);
  const votes = history.chosen.get(COUNTER) ?? [];
  votes.reduce(
    (lower, higher) => {
      if (compareBallots(lower.ballot, higher.ballot) < 0 && lower.slot >= higher.slot)
        throw new InvariantViolation(`${nameOf(higher)} is chosen after ${nameOf(lower)}`);
      return higher;
    },
    votes[0] as Vote<CounterState>,
  );
  const counted = votes.reduce((sum, { state }) => sum | state.total, 0n);
  return { chosen: new Set(votes.map(nameOf)), counted };
}

/** Checks that the responses to clients are consistent with each other and with the chosen votes. */
export function checkResponses(clients: ClientHistory, { observed, chosen, counted }: Votes): void {
  const operations = clients.filter((one) => one !== null);
  linearizable({ operations });
  recorded({ operations });
  const totals = [0n, ...[...chosen].map((name) => observed.get(name)?.vote.state.total ?? 0n)];
  for (const { kind, node, outcome, amount, value } of operations) {
    if (outcome === 'counted' && !isWithin(amount, counted))
      throw new InvariantViolation(
        `an increment at ${node} was acknowledged with 200, but no chosen state includes it`,
      );
    if (kind === 'read' && outcome === 'read' && !totals.includes(value))
      throw new InvariantViolation(
        `a read at ${node} returned 0o${value.toString(8)}, which was never chosen`,
      );
  }
}

/**
 * Checks that every 202 increment is chosen or durable on its origin, and no rejected one is in any state.
 */
export function checkDurability(
  clients: ClientHistory,
  { counted, observed }: Votes,
  recordedAt: (node: NodeId) => bigint,
): void {
  for (const one of clients) {
    if (one?.outcome === 'recorded' && !isWithin(one.amount, counted | recordedAt(one.node)))
      throw new InvariantViolation(`an increment at ${one.node} was acknowledged with 202, but was lost`);
    if (one?.outcome !== 'rejected' || one.kind !== 'increment') continue;
    for (const { vote } of observed.values()) {
      if (isWithin(one.amount, vote.state.total))
        throw new InvariantViolation(
          `an increment at ${one.node} was rejected, but is included in ${nameOf(vote)}`,
        );
    }
  }
}
