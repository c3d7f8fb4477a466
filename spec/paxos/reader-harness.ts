/** Drives a reader in isolation. Inputs are written as text, and effects are returned as lines. */
import type { ReadAnswer, RoundId } from '../../src/paxos/message.ts';
import { Reader, type ReaderInput } from '../../src/paxos/reader.ts';
import { ballot, lines, type Notes, notes, vote, type World, worldOf } from './notes.ts';

/** A node's reply, as text. Omitted fields are null. */
export interface ReplyText {
  readonly vote?: string;
  readonly chosen?: string;
  readonly promised?: string;
  readonly watermark?: number;
}

export function answer({ vote: own, chosen, promised, watermark }: ReplyText): ReadAnswer<Notes> {
  return {
    promised: promised === undefined ? null : ballot(promised),
    vote: own === undefined ? null : vote(own),
    chosen: chosen === undefined ? null : vote(chosen),
    watermark: watermark ?? null,
  };
}

export class ReaderHarness {
  readonly world: World;
  readonly known: { highest: ReturnType<typeof ballot> | null; chosen: ReturnType<typeof vote> | null } = {
    highest: null,
    chosen: null,
  };
  readonly reader: Reader<Notes>;
  #requests = 0;

  constructor(...[self = 'a', ...others]: string[]) {
    this.world = worldOf(self, self, ...others);
    this.reader = new Reader(notes, this.world, this.known);
  }

  /** Submits a read and ends the turn. */
  read(options: { readonly all?: boolean; readonly deadline?: number } = {}): string[] {
    const { all = false, deadline = 1_000 } = options;
    this.#requests += 1;
    return [...this.step({ type: 'read', request: this.#requests, all, deadline }), ...this.turn()];
  }

  turn(): string[] {
    return this.step({ type: 'turn' });
  }

  /** `sequence` identifies the round, starting at 1. */
  receive(from: string, reported: ReplyText = {}, sequence = 1, incarnation = 1): string[] {
    return this.step({
      type: 'readReply',
      from,
      round: this.#round(sequence, incarnation),
      answer: answer(reported),
    });
  }

  piggybackedReply(own: string, sequence = 1): string[] {
    return this.step({ type: 'piggybackedReply', round: this.#round(sequence), vote: vote(own) });
  }

  /** Simulates this node learning a chosen vote. */
  learned(own: string): string[] {
    this.known.chosen = vote(own);
    return this.step({ type: 'learned', chosen: this.known.chosen });
  }

  tickAt(now: number): string[] {
    this.world.now = now;
    return this.step({ type: 'tick' });
  }

  liveness(...alive: string[]): string[] {
    this.world.alive = new Set(alive);
    return this.step({ type: 'liveness' });
  }

  step(input: ReaderInput<Notes>): string[] {
    return lines(this.reader.step(input));
  }

  #round(sequence: number, incarnation = 1): RoundId {
    return { incarnation, sequence };
  }
}
