import { MAX_BACKOFF_TICKS, WATERMARK_POLL_INTERVAL_TICKS } from '../limits.ts';
import { compareVotes, epochOf, highestVote, type NodeId, type VoteId } from './ballot.ts';
import { type Effect, reply, send } from './effects.ts';
import {
  backoff,
  type Environment,
  type Known,
  type Machine,
  majority,
  majorityAlive,
} from './environment.ts';
import type { ReadAnswer, RoundId, TypeConfig, VoteOf } from './message.ts';

/** The result of a read. `vote` is a chosen vote, or null if nothing has been chosen yet. */
export type ReadReply<T extends TypeConfig> =
  | ({ readonly type: 'read'; readonly vote: VoteOf<T> | null } & ClockReading & Participation)
  | ({ readonly type: 'no majority' } & Participation);

/**
 * The clock at the start of a round. Expiry is evaluated at that time, since the vote may be stale by the
 * end.
 */
type ClockReading = Pick<Environment, 'time' | 'isSynchronized'>;

interface Participation {
  /** The nodes that did not reply. */
  readonly unresponsive: readonly NodeId[];
  /** The original ID of the read's round, or null if the read never joined one. */
  readonly began: RoundId | null;
}

export type ReaderInput<T extends TypeConfig> =
  | { readonly type: 'read'; readonly request: number; readonly all: boolean; readonly deadline: number }
  /** End of turn. All reads that arrived during the turn share one round. */
  | { readonly type: 'turn' }
  | {
      readonly type: 'readReply';
      readonly from: NodeId;
      readonly round: RoundId;
      readonly answer: ReadAnswer<T>;
    }
  | { readonly type: 'piggybackedReply'; readonly round: RoundId; readonly vote: VoteOf<T> }
  | { readonly type: 'learned'; readonly chosen: VoteOf<T> }
  | { readonly type: 'tick' }
  | { readonly type: 'liveness' }
  | { readonly type: 'epoch' };

interface Request {
  readonly request: number;
  readonly deadline: number;
}

interface Round<T extends TypeConfig> extends ClockReading {
  id: RoundId;
  /** The original ID. Each retry replaces `id`. */
  readonly began: RoundId;
  /** Whether the round needs a reply from every node. */
  readonly all: boolean;
  readonly drained: readonly NodeId[];
  requests: Request[];
  readonly answers: Map<NodeId, ReadAnswer<T>>;
  /**
   * `settling` means the replies are in and the reader is waiting for a chosen vote at or above `highest`.
   */
  stage: 'asking' | 'settling';
  highest: VoteOf<T> | null;
  /**
   * Each node's first reply. The result must include every increment that the node had acknowledged with 202
   * by then. Those are either in its chosen vote or pending at or below its watermark.
   */
  readonly floor: Map<NodeId, Pick<ReadAnswer<T>, 'chosen' | 'watermark'>>;
  tries: number;
  wakeAt: number;
}

export type Verdict<V extends VoteId> =
  | { readonly type: 'chosen'; readonly vote: V | null }
  /** The highest vote might not be chosen: a write is in flight, or its proposer has failed. */
  | { readonly type: 'open'; readonly vote: V };

/**
 * Decides whether the highest vote among a majority's replies is chosen. Both comparisons must be equalities,
 * because a vote that is merely higher proves nothing. A majority holding a vote from an earlier epoch proves
 * nothing either, since the nodes may have acquired it by transfer.
 */
export function judge<V extends VoteId>(
  answers: Iterable<{ readonly vote: V | null; readonly chosen: VoteId | null }>,
  nodes: number,
  epoch: number,
): Verdict<V> {
  const replies = [...answers];
  const highest = highestVote(replies.map(({ vote }) => vote));
  if (highest === null) return { type: 'chosen', vote: null };
  const isHighest = (vote: VoteId | null) => compareVotes(vote, highest) === 0;
  const known = replies.some(({ chosen }) => isHighest(chosen));
  const held =
    epochOf(highest.ballot) === epoch &&
    replies.filter(({ vote }) => isHighest(vote)).length >= majority(nodes);
  return known || held ? { type: 'chosen', vote: highest } : { type: 'open', vote: highest };
}

/**
 * Serves linearizable reads by querying all nodes, normally without a write or a new ballot (protocol.md,
 * "Linearizable reads").
 */
export class Reader<T extends TypeConfig> {
  readonly #machine: Machine<T>;
  readonly #environment: Environment;
  readonly #known: Known<T>;
  readonly #rounds = new Map<number, Round<T>>();
  /** Reads queued for the next majority round, and for the next round that needs all nodes. */
  #nextMajority: Request[] = [];
  #nextAll: Request[] = [];

  constructor(machine: Machine<T>, environment: Environment, known: Known<T>) {
    this.#machine = machine;
    this.#environment = environment;
    this.#known = known;
  }

  get busy(): boolean {
    return this.#rounds.size > 0 || this.#nextMajority.length > 0 || this.#nextAll.length > 0;
  }

  get alarm(): number | null {
    if (!this.busy) return null;
    let alarm = Infinity;
    const connected = majorityAlive(this.#environment);
    for (const { requests, wakeAt } of this.#rounds.values()) {
      for (const { deadline } of requests) alarm = Math.min(alarm, deadline);
      if (connected) alarm = Math.min(alarm, wakeAt);
    }
    for (const { deadline } of [...this.#nextMajority, ...this.#nextAll]) alarm = Math.min(alarm, deadline);
    return alarm === Infinity ? null : alarm;
  }

  step(input: ReaderInput<T>): Effect<T, ReadReply<T>>[] {
    // Fast path: this runs on every turn and for every chosen vote, usually with no read pending.
    if (!this.busy && input.type !== 'read') return [];
    switch (input.type) {
      case 'read':
        (input.all ? this.#nextAll : this.#nextMajority).push(input);
        return [];
      case 'turn':
        return [...this.#begin(this.#nextMajority, false), ...this.#begin(this.#nextAll, true)];
      case 'readReply':
        return this.#answered(input.from, input.round, input.answer);
      case 'piggybackedReply': {
        const round = this.#find(input.round);
        return round !== null && this.#isSettledBy(round, input.vote) ? this.#settle(round, input.vote) : [];
      }
      case 'learned':
        return this.#each((round) =>
          this.#isSettledBy(round, input.chosen) ? this.#settle(round, input.chosen) : [],
        );
      case 'tick':
        return [...this.#expire(), ...this.#each((round) => this.#wake(round))];
      case 'liveness':
        return this.#each((round) => [...this.#sendRequests(round), ...this.#evaluate(round)]);
      case 'epoch':
        return this.#each((round) => {
          round.floor.clear();
          this.#restart(round);
          return this.#sendRequests(round);
        });
    }
  }

  /** Restarts the round under a new ID, so that late replies to the old one are ignored. */
  #restart(round: Round<T>): void {
    this.#rounds.delete(round.id.sequence);
    round.id = { ...round.id, sequence: this.#environment.nextSequence() };
    this.#rounds.set(round.id.sequence, round);
    round.stage = 'asking';
    round.answers.clear();
    round.wakeAt = this.#environment.now + this.#environment.adaptiveTimeout;
  }

  /**
   * Starts a round unless one of the same kind is collecting replies. Joining that one could return stale
   * data.
   */
  #begin(waiting: Request[], all: boolean) {
    if (waiting.length === 0) return [];
    for (const round of this.#rounds.values()) if (round.all === all && round.stage === 'asking') return [];
    const { incarnation } = this.#environment;
    const id = { incarnation, sequence: this.#environment.nextSequence() };
    const round: Round<T> = {
      id,
      began: id,
      time: this.#environment.time,
      isSynchronized: this.#environment.isSynchronized,
      all,
      drained: this.#environment.drained,
      requests: waiting.splice(0),
      answers: new Map(),
      stage: 'asking',
      highest: null,
      floor: new Map(),
      tries: 0,
      wakeAt: this.#environment.now + this.#environment.adaptiveTimeout,
    };
    this.#rounds.set(round.id.sequence, round);
    return this.#sendRequests(round);
  }

  #sendRequests(round: Round<T>): Effect<T, ReadReply<T>>[] {
    if (round.stage !== 'asking') return [];
    const { nodes, leavers, epoch } = this.#environment;
    const unresponsive = [
      ...nodes.filter((node) => !round.answers.has(node)),
      ...leavers.filter((node) => !round.floor.has(node)),
    ];
    const traceInfo = { type: 'read', began: round.began, reads: round.requests.length } as const;
    return unresponsive.map((node) =>
      send(node, { type: 'read', epoch, round: round.id }, undefined, traceInfo),
    );
  }

  #answered(from: NodeId, id: RoundId, answer: ReadAnswer<T>) {
    const round = this.#find(id);
    if (round === null || round.stage !== 'asking' || round.answers.has(from)) return [];
    // Departing nodes may have pending increments, but they don't vote.
    if (this.#environment.nodes.includes(from)) round.answers.set(from, answer);
    if (!round.floor.has(from)) round.floor.set(from, answer);
    return this.#evaluate(round);
  }

  /** A majority is sufficient, but until `wakeAt` the round also waits for the other connected nodes. */
  #evaluate(round: Round<T>): Effect<T, ReadReply<T>>[] {
    if (round.stage !== 'asking') return [];
    const { nodes, now, epoch } = this.#environment;
    const isAwaited = (node: NodeId) => round.all || (now < round.wakeAt && this.#environment.isLinked(node));
    const awaited = nodes.some((node) => !round.answers.has(node) && isAwaited(node));
    if (awaited || round.answers.size < majority(nodes.length) || this.#unresponsive(round).some(isAwaited))
      return [];
    const verdict = judge(round.answers.values(), nodes.length, epoch);
    round.stage = 'settling';
    round.highest = verdict.vote;
    if (verdict.type === 'chosen') {
      const { self } = this.#environment;
      const news = verdict.vote === null ? [] : [send(self, { type: 'learn', chosen: verdict.vote })];
      return [...this.#settle(round, verdict.vote), ...news];
    }
    const chosen = this.#known.chosen;
    if (chosen !== null && this.#isSettledBy(round, chosen)) return this.#settle(round, chosen);
    return this.#piggyback(round, verdict.vote);
  }

  /**
   * Whether `chosen`, learned after the replies arrived, is a valid result. Every vote chosen before the
   * round is at or below `highest`, and each chosen state includes all lower chosen states.
   */
  #isSettledBy(round: Round<T>, chosen: VoteOf<T>): boolean {
    return round.stage === 'settling' && compareVotes(chosen, round.highest) >= 0;
  }

  /**
   * Asks the leader to answer the read with its next accept. On a retry, this node takes over with phase 1.
   */
  #piggyback(round: Round<T>, { ballot, slot }: VoteId): Effect<T, ReadReply<T>>[] {
    const { self } = this.#environment;
    const leader = round.tries === 0 ? null : this.#known.highest;
    round.wakeAt =
      this.#environment.now +
      backoff(this.#environment, this.#environment.adaptiveTimeout, round.tries, MAX_BACKOFF_TICKS);
    const highest = { ballot, slot };
    return [send(self, { type: 'piggybackedRead', leader, reader: self, round: round.id, highest })];
  }

  /**
   * Completes the reads with the chosen `vote`, provided it includes all increments that `floor` requires.
   */
  #settle(round: Round<T>, vote: VoteOf<T> | null): Effect<T, ReadReply<T>>[] {
    const state = vote?.state ?? this.#machine.zero;
    const missing: Effect<T>[] = [];
    for (const [node, { chosen, watermark }] of round.floor) {
      if (chosen !== null && compareVotes(vote, chosen) < 0) {
        missing.push(send(node, { type: 'fetch', ballot: chosen.ballot, slot: chosen.slot }));
      } else if (watermark !== null && !this.#machine.covers(state, node, watermark)) {
        missing.push(send(node, { type: 'flushPending', watermark }));
      }
    }
    if (missing.length > 0) {
      round.wakeAt = Math.min(round.wakeAt, this.#environment.now + WATERMARK_POLL_INTERVAL_TICKS);
      return missing;
    }
    this.#rounds.delete(round.id.sequence);
    const { began, time, isSynchronized } = round;
    const unresponsive = this.#unresponsive(round);
    return [
      ...round.requests.map(({ request }) =>
        reply(request, { type: 'read', vote, time, isSynchronized, unresponsive, began }),
      ),
      ...this.step({ type: 'turn' }),
    ];
  }

  #wake(round: Round<T>): Effect<T, ReadReply<T>>[] {
    if (this.#environment.now < round.wakeAt || !majorityAlive(this.#environment)) return [];
    const effects = this.#evaluate(round);
    if (effects.length > 0) return effects;
    round.wakeAt = this.#environment.now + this.#environment.adaptiveTimeout;
    if (round.stage === 'settling') {
      this.#restart(round);
      round.tries += 1;
    }
    return this.#sendRequests(round);
  }

  #expire(): Effect<T, ReadReply<T>>[] {
    const { now } = this.#environment;
    const effects: Effect<T, ReadReply<T>>[] = [];
    const expire = (requests: Request[], { unresponsive, began }: Participation): Request[] =>
      requests.filter(({ request, deadline }) => {
        if (deadline > now) return true;
        effects.push(reply(request, { type: 'no majority', unresponsive, began }));
        return false;
      });
    for (const [sequence, round] of this.#rounds) {
      round.requests = expire(round.requests, {
        unresponsive: this.#unresponsive(round),
        began: round.began,
      });
      if (round.requests.length === 0) this.#rounds.delete(sequence);
    }
    const none = { unresponsive: [], began: null };
    this.#nextMajority = expire(this.#nextMajority, none);
    this.#nextAll = expire(this.#nextAll, none);
    return [...effects, ...this.step({ type: 'turn' })];
  }

  #unresponsive(round: Round<T>): NodeId[] {
    const { nodes, leavers } = this.#environment;
    return [...nodes, ...leavers].filter((node) => !round.floor.has(node) && !round.drained.includes(node));
  }

  #find(id: RoundId): Round<T> | null {
    const round = this.#rounds.get(id.sequence);
    return round !== undefined && round.id.incarnation === id.incarnation ? round : null;
  }

  #each(act: (round: Round<T>) => Effect<T, ReadReply<T>>[]) {
    return [...this.#rounds.values()].flatMap(act);
  }
}
