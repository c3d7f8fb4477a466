/**
 * The externally observed history: proposed votes, which nodes persisted them, and the responses to clients.
 * It is part of the search state, because later checks depend on it.
 */
import type { CounterState } from '../../src/counter/register/state.ts';
import {
  type Ballot,
  compareVotes,
  higherVote,
  isTermBallot,
  type NodeId,
  type Vote,
  type VoteId,
} from '../../src/paxos/ballot.ts';
import { hasDoubled, isWithin } from '../history/digits.ts';
import { linearizable } from '../history/linearizable.ts';
import { InvariantViolation } from '../history/operation.ts';
import { recorded } from '../history/recorded.ts';
import type { ClientHistory } from './clients.ts';
import { textOf } from './text.ts';

/** A vote that was proposed, and the nodes that have accepted it. */
export interface ObservedVote {
  readonly vote: Vote<CounterState>;
  readonly acceptors: readonly NodeId[];
}

export interface Votes {
  /** Keyed by vote name. */
  readonly observed: ReadonlyMap<string, ObservedVote>;
  /** In ascending order. */
  readonly chosen: readonly Vote<CounterState>[];
  /** The union of the increments in all chosen states. */
  readonly counted: bigint;
  readonly text: string;
}

export const NO_VOTES: Votes = { observed: new Map(), chosen: [], counted: 0n, text: '' };

export function nameOf({ ballot, slot }: VoteId): string {
  return `${ballotName(ballot)}/${slot}`;
}

/** `T2.a` is the ballot of a's term 2, `T2.1.b` is b's round 1 in that term, and `1.b` is one before the first term. */
export function ballotName(ballot: Ballot | null): string {
  if (ballot === null) return '-';
  const { term, round, node } = ballot;
  return `${term === 0 ? '' : `T${term}.`}${round === 0 ? '' : `${round}.`}${node}`;
}

/** Adds the events of one step of `node`. Throws if that breaks an invariant. */
export function recordVotes(
  before: Votes,
  nodes: number,
  node: NodeId,
  proposed: readonly Vote<CounterState>[],
  accepted: readonly VoteId[],
): Votes {
  const observed = new Map(before.observed);
  for (const vote of proposed) {
    const other = observed.get(nameOf(vote));
    if (other === undefined) observed.set(nameOf(vote), { vote, acceptors: [] });
    else if (textOf(other.vote) !== textOf(vote))
      throw new InvariantViolation(`${nameOf(vote)} carries two different states`);
  }
  for (const id of accepted) {
    const one = observed.get(nameOf(id));
    if (one === undefined) throw new InvariantViolation(`${nameOf(id)} is accepted, but no node proposed it`);
    const acceptors = [...new Set([...one.acceptors, node])].sort();
    observed.set(nameOf(id), { vote: one.vote, acceptors });
  }
  const text = [...observed.values()]
    .map(({ vote, acceptors }) => `${textOf(vote)}${acceptors.join('')}`)
    .sort()
    .join(' ');
  return text === before.text ? before : { ...chosenOf(observed, nodes), observed, text };
}

/** Determines the chosen votes, and checks that their states form one chain (Paxos Made Simple, P2). */
function chosenOf(observed: ReadonlyMap<string, ObservedVote>, nodes: number) {
  // This deliberately doesn't use the protocol's `majority`, which is under test.
  const chosen = [...observed.values()]
    .flatMap(({ vote, acceptors }) => (2 * acceptors.length > nodes ? vote : []))
    .sort(compareVotes);
  let counted = 0n;
  for (const vote of chosen) {
    const { total } = vote.state;
    if (hasDoubled(total)) throw new InvariantViolation(`${nameOf(vote)} counts an increment twice`);
    if (!isWithin(counted, total))
      throw new InvariantViolation(`${nameOf(vote)} does not extend a lower chosen vote`);
    counted = total;
  }
  return { chosen, counted };
}

/** A node's stored chosen vote and its commit point, which together determine its effective chosen vote. */
export interface Learned {
  readonly chosen: Vote<CounterState> | null;
  readonly commitPoint: VoteId | null;
}

/** Checks that a learned vote is chosen, and the commit point invariant (docs/internals/protocol.md, "Commit points"). */
export function checkLearned({ chosen, commitPoint }: Learned, votes: Votes): void {
  // A node may also learn another node's effective chosen vote. With one counter, only slot 0 has no vote of its own.
  const isVote = chosen !== null && !(isTermBallot(chosen.ballot) && chosen.slot === 0);
  if (isVote && !votes.chosen.some((vote) => compareVotes(vote, chosen) === 0))
    throw new InvariantViolation(`${nameOf(chosen)} was learned but never chosen`);
  const id = higherVote<VoteId>(chosen, commitPoint);
  const highest = votes.chosen.findLast((vote) => compareVotes(vote, id) <= 0);
  if (id !== null && (chosen?.state.total ?? 0n) !== (highest?.state.total ?? 0n))
    throw new InvariantViolation(`a node's state as of ${nameOf(id)} is not the highest chosen one`);
}

/** Checks that the responses to clients are consistent with each other and with the chosen votes. */
export function checkResponses(clients: ClientHistory, { chosen, counted }: Votes): void {
  const operations = clients.filter((one) => one !== null);
  linearizable({ operations });
  recorded({ operations });
  const totals = [0n, ...chosen.map(({ state }) => state.total)];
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
