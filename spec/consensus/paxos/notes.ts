/** A toy state machine, an append-only list of notes, for testing the roles without a counter. */
import type { Ballot, NodeId, Vote, VoteId } from '../../../src/consensus/paxos/ballot.ts';
import type { Effect } from '../../../src/consensus/paxos/effects.ts';
import type { RegisterMachine } from '../../../src/consensus/paxos/environment.ts';
import type { ReadReport } from '../../../src/consensus/paxos/message.ts';
import type { ReadReply } from '../../../src/consensus/paxos/reader.ts';
import { effectWords, readWords, type Words } from './words.ts';

export interface Note {
  readonly origin: NodeId;
  readonly number: number;
  /** If set, the note conflicts unless the state has this many notes. It is appended all the same. */
  readonly expects?: number;
}

export interface Notes {
  readonly state: readonly Note[];
  readonly command: Note;
}

const covers = (state: readonly Note[], node: NodeId, number: number) =>
  state.some((note) => note.origin === node && note.number >= number);

export const notes: RegisterMachine<Notes> = {
  needsTime: () => false,
  conflicts: (state, { expects }) => expects !== undefined && expects !== state.length,
  zero: [],
  vote: (ballot, slot, state) => ({ ballot, slot, state }),
  rebased: (state) => state,
  apply: (state, note) => [...state, note],
  origin: ({ origin }) => origin,
  isSameLane: (note, other) => note.origin === other.origin,
  isLater: (note, other) => note.number > other.number,
  counts: (state, note) => covers(state, note.origin, note.number),
  isAcknowledged: ({ origin, number }, acks) =>
    acks.isAcknowledged(origin, { incarnation: 1, sequence: number }),
  compacted: (state) => state,
  covers: (state, node, { sequence }) => covers(state, node, sequence),
};

const noteWords = ({ origin, number }: Note) => `${origin}${number}`;

export const noteTaking: Words<Notes> = {
  state: (state) => `[${state.map(noteWords).join(' ')}]`,
  command: noteWords,
};

/** Formats effects, one per line. */
export function lines(effects: readonly Effect<Notes, ReadReply<Notes>>[]): string[] {
  return effects.flatMap((effect) =>
    effectWords(effect, noteTaking, (answer) => readWords(answer, noteTaking)),
  );
}

/** `a1` is node a's first note, and `a1?3` expects three notes before it. */
export function note(text: string): Note {
  const [number, expects] = text.slice(1).split('?');
  const plain = { origin: text.slice(0, 1), number: Number(number) };
  return expects === undefined ? plain : { ...plain, expects: Number(expects) };
}

/** Parses the output of `ballotWords`, such as `3.b`, `t2.a`, `t2r1.b` or `e2t1.a`. */
export function ballot(text: string): Ballot {
  const match = /^(?:e(\d+))?(?:t(\d+))?(?:r?(\d+))?\.(.*)$/.exec(text);
  if (match === null) throw new TypeError(`${text} is not a ballot`);
  const [, epoch = 1, term = 0, round = 0, node = ''] = match;
  return { epoch: Number(epoch), term: Number(term), round: Number(round), node };
}

/** `t2.a/7` is slot 7 of ballot t2.a. */
export function id(text: string): VoteId {
  const [name = '', slot] = text.split('/');
  return { ballot: ballot(name), slot: Number(slot) };
}

/** `3.b/1 a1 b1` is the vote for the notes a1 and b1 in slot 1 of ballot 3.b. */
export function vote(text: string): Vote<readonly Note[]> {
  const [name = '', ...written] = text.split(' ');
  return { ...id(name), state: written.map(note) };
}

export const nothing: ReadReport<Notes> = {
  promised: null,
  vote: null,
  chosen: null,
  commitPoint: null,
  standing: null,
  watermark: null,
};

export { type World, worldOf } from './context.ts';
