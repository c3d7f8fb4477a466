/** A toy state machine, an append-only list of notes, for testing the roles without a counter. */
import type { Ballot, NodeId, Vote } from '../../src/paxos/ballot.ts';
import type { Effect } from '../../src/paxos/effects.ts';
import type { Environment, Machine } from '../../src/paxos/environment.ts';
import type { ReadAnswer } from '../../src/paxos/message.ts';
import type { ReadReply } from '../../src/paxos/reader.ts';
import { FIRST_EPOCH } from '../membership.ts';
import { effectWords, readWords, type Words } from './words.ts';

export interface Note {
  readonly origin: NodeId;
  readonly number: number;
}

export interface Notes {
  readonly state: readonly Note[];
  readonly command: Note;
  /** The note's position in the list, starting at 1. */
  readonly outcome: number;
  readonly watermark: number;
}

const covers = (state: readonly Note[], node: NodeId, number: number) =>
  state.some((note) => note.origin === node && note.number >= number);

export const notes: Machine<Notes> = {
  needsTime: () => false,
  zero: [],
  apply: (state, note) => (covers(state, note.origin, note.number) ? state : [...state, note]),
  origin: ({ origin }) => origin,
  isSameLane: (note, other) => note.origin === other.origin,
  isLater: (note, other) => note.number > other.number,
  counts: (state, note) => covers(state, note.origin, note.number),
  outcome(state, note) {
    const last = state.findLastIndex(({ origin }) => origin === note.origin);
    return state[last]?.number === note.number ? last + 1 : null;
  },
  without: (state) => state,
  covers,
};

const noteWords = ({ origin, number }: Note) => `${origin}${number}`;

export const noteTaking: Words<Notes> = {
  state: (state) => `[${state.map(noteWords).join(' ')}]`,
  command: noteWords,
  outcome: (position) => `as number ${position}`,
  watermark: String,
};

/** Formats effects, one per line. */
export function lines(effects: readonly Effect<Notes, ReadReply<Notes>>[]): string[] {
  return effects.flatMap((effect) =>
    effectWords(effect, noteTaking, (answer) => readWords(answer, noteTaking)),
  );
}

/** `a1` is node a's first note. */
export function note(text: string): Note {
  return { origin: text.slice(0, 1), number: Number(text.slice(1)) };
}

/** `3.b` is node b's ballot in round 3. */
export function ballot(text: string): Ballot {
  const [round, node] = text.split('.');
  if (node === undefined) throw new TypeError(`${text} is not a ballot`);
  return { round: Number(round), node };
}

/** `3.b/1 a1 b1` is the vote for the notes a1 and b1 in slot 1 of ballot 3.b. */
export function vote(text: string): Vote<readonly Note[]> {
  const [id = '', ...written] = text.split(' ');
  const [name = '', slot] = id.split('/');
  return { ballot: ballot(name), slot: Number(slot), state: written.map(note) };
}

export const nothing: ReadAnswer<Notes> = { promised: null, vote: null, chosen: null, watermark: null };

export interface World extends Environment {
  now: number;
  alive: Set<NodeId>;
  preferredLeader: NodeId;
  quorum: NodeId[];
  adaptiveTimeout: number;
  hedge: number;
  /** The next random number, in [0, 1). */
  nextRandom: number;
}

/** The environment of `self` in its first incarnation, with all `nodes` alive. */
export function worldOf(self: NodeId, ...nodes: NodeId[]): World {
  let sequence = 0;
  return {
    ...FIRST_EPOCH,
    self,
    nodes,
    isLinked(node) {
      return this.alive.has(node);
    },
    incarnation: 1,
    isTraced: false,
    isSynchronized: true,
    now: 0,
    time: 0,
    alive: new Set(nodes),
    preferredLeader: self,
    quorum: nodes,
    adaptiveTimeout: 20,
    hedge: 20,
    nextRandom: 0,
    random() {
      return this.nextRandom;
    },
    nextSequence: () => ++sequence,
    get lastSequence() {
      return sequence;
    },
  };
}
