/** Drives a reader in isolation. Inputs are written as text, and effects are returned as lines. */
import type { Ballot, VoteId } from '../../../src/consensus/paxos/ballot.ts';
import { effectiveVote, knows } from '../../../src/consensus/paxos/learner.ts';
import type { ReadReport, VoteOf } from '../../../src/consensus/paxos/message.ts';
import { Reader, type ReadReply } from '../../../src/consensus/paxos/reader.ts';
import { contextOf, type FakeContext, type World, worldOf } from './context.ts';
import { ballot, id, lines, type Notes, notes, vote } from './notes.ts';
import { maybeVote } from './replica-harness.ts';

/** A node's reply, as text. Omitted fields are null. */
export interface ReplyText {
  readonly vote?: string;
  readonly chosen?: string;
  readonly promised?: string;
  readonly commitPoint?: string;
  readonly standing?: string;
  readonly watermark?: number;
}

export function answer({
  vote: own,
  chosen,
  promised,
  commitPoint,
  standing,
  watermark,
}: ReplyText): ReadReport<Notes> {
  return {
    promised: promised === undefined ? null : ballot(promised),
    vote: maybeVote(own),
    chosen: maybeVote(chosen),
    commitPoint: commitPoint === undefined ? null : id(commitPoint),
    standing: standing === undefined ? null : ballot(standing),
    watermark: watermark === undefined ? null : { incarnation: 1, sequence: watermark },
  };
}

/** What the reader's own node knows about the register. */
class Known {
  highest: Ballot | null = null;
  chosen: VoteOf<Notes> | null = null;
  commitPoint: VoteId | null = null;

  get effectiveVote(): VoteOf<Notes> | null {
    return effectiveVote(notes, this.chosen, this.commitPoint);
  }

  knows(other: VoteId | null): boolean {
    return knows(this, this.commitPoint, other);
  }
}

export class ReaderHarness {
  readonly world: World;
  readonly known = new Known();
  readonly reader: Reader<Notes>;
  readonly #context: FakeContext<Notes, ReadReply<Notes>>;
  #requests = 0;

  constructor(...[self = 'a', ...others]: string[]) {
    this.world = worldOf(self, self, ...others);
    this.#context = contextOf(notes, this.world);
    this.reader = new Reader(this.#context, this.known);
  }

  /** Queues a read without ending the turn. Requests are numbered from 1. */
  queue({ all = false, deadline = 1_000 } = {}): void {
    this.#requests += 1;
    this.reader.read({ request: this.#requests, all, deadline });
  }

  read(options: { readonly all?: boolean; readonly deadline?: number } = {}): string[] {
    this.queue(options);
    return this.turn();
  }

  /** Ends the turn, and returns all of its effects. */
  turn(): string[] {
    this.reader.turn();
    return lines(this.#context.effects.take());
  }

  /** `sequence` identifies the round, starting at 1. */
  receive(from: string, reported: ReplyText = {}, sequence = 1, incarnation = 1): string[] {
    this.reader.answered(from, { incarnation, sequence }, answer(reported));
    return this.turn();
  }

  /** Simulates this node learning a chosen vote. */
  learned(text: string): string[] {
    this.known.chosen = vote(text);
    this.reader.learned();
    return this.turn();
  }

  tickAt(now: number): string[] {
    this.world.now = now;
    this.reader.tick();
    return this.turn();
  }

  liveness(...alive: string[]): string[] {
    this.world.alive = new Set(alive);
    this.reader.liveness();
    return this.turn();
  }
}
