/**
 * The acceptor (Lamport, Paxos Made Simple, sections 2.2 and 2.5), as functions of a register. Each returns the new
 * register, which must be durable before the reply is sent. It is the same object if nothing changed, and null if the
 * request is rejected.
 */
import { type Ballot, compareBallots, compareVotes, higherBallot } from './ballot.ts';
import type { SharedPromise } from './environment.ts';
import { knows } from './learner.ts';
import type { Register, TypeConfig, VoteOf } from './message.ts';

/** The higher of the register's own promise and the node's standing promise. */
export function promiseOf<T extends TypeConfig>(
  register: Register<T>,
  { standing }: SharedPromise,
): Ballot | null {
  return higherBallot(register.promise, standing);
}

export function prepare<T extends TypeConfig>(
  register: Register<T>,
  shared: SharedPromise,
  ballot: Ballot,
): Register<T> | null {
  const order = compareBallots(promiseOf(register, shared), ballot);
  if (order > 0) return null;
  return order === 0 ? register : { promise: ballot, vote: register.vote, chosen: register.chosen };
}

/** The acceptor keeps only its highest vote. */
export function accept<T extends TypeConfig>(
  register: Register<T>,
  shared: SharedPromise,
  vote: VoteOf<T>,
): Register<T> | null {
  if (compareBallots(promiseOf(register, shared), vote.ballot) > 0) return null;
  const order = compareVotes(register.vote, vote);
  if (order === 0) return register;
  // A late vote could otherwise bring back the record of a purged register.
  if (order > 0 || knows(register, shared.commitPoint, vote)) return null;
  return { promise: vote.ballot, vote, chosen: register.chosen };
}
