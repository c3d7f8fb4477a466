/** Drives node a's replica in isolation. Inputs are written as text, and effects are returned as lines. */
import type { Effect } from '../../../src/consensus/paxos/effects.ts';
import { EMPTY_REGISTER, type Message, type Register } from '../../../src/consensus/paxos/message.ts';
import type { ReadReply } from '../../../src/consensus/paxos/reader.ts';
import { Replica } from '../../../src/consensus/paxos/replica.ts';
import { contextOf, type FakeContext, type FakeShared, type World, worldOf } from './context.ts';
import { ballot, id, lines, type Notes, note, notes, noteTaking, vote } from './notes.ts';
import { voteWords } from './words.ts';

/** A register, as text. Omitted fields are null. */
export interface RegisterText {
  readonly promise?: string;
  readonly vote?: string;
  readonly chosen?: string;
}

/** Without any field, the register has no record. */
export function registerOf(text: RegisterText): Register<Notes> {
  if (Object.keys(text).length === 0) return EMPTY_REGISTER;
  const promise = text.promise === undefined ? null : ballot(text.promise);
  return { promise, vote: maybeVote(text.vote), chosen: maybeVote(text.chosen) };
}

export const maybeVote = (text: string | null = null) => (text === null ? null : vote(text));

export type NoteEffect = Effect<Notes, ReadReply<Notes>>;

/** Messages that the replica sends to itself are not delivered unless the test does so. */
export class ReplicaHarness {
  readonly world: World;
  readonly shared: FakeShared;
  readonly replica: Replica<Notes>;
  /** All effects so far. */
  readonly effects: NoteEffect[] = [];
  readonly #context: FakeContext<Notes, ReadReply<Notes>>;

  constructor(stored: RegisterText = {}, world = worldOf('a', 'a', 'b', 'c')) {
    this.world = world;
    this.#context = contextOf(notes, world);
    this.shared = this.#context.shared;
    this.replica = new Replica(this.#context, 'notes', registerOf(stored));
  }

  /** The stored chosen vote. */
  get chosen(): string {
    return voteWords(this.replica.register.chosen, noteTaking);
  }

  /** Returns the effects of `act`. */
  step(act: (replica: Replica<Notes>) => void): string[] {
    act(this.replica);
    const effects = this.#context.effects.take();
    this.effects.push(...effects);
    return lines(effects);
  }

  flush(): void {
    this.replica.durable = this.replica.register;
    this.shared.flush();
  }

  receive(from: string, message: Message<Notes>): string[] {
    return this.step((replica) => replica.receive(from, message));
  }

  prepare(from: string, name: string): string[] {
    return this.receive(from, { type: 'prepare', ballot: ballot(name) });
  }

  promise(from: string, name: string, own: string | null = null, chosen: string | null = null): string[] {
    const votes = { vote: maybeVote(own), chosen: maybeVote(chosen) };
    return this.receive(from, { type: 'promise', ballot: ballot(name), ...votes });
  }

  accept(from: string, text: string): string[] {
    return this.receive(from, { type: 'accept', vote: vote(text) });
  }

  accepted(from: string, text: string): string[] {
    return this.receive(from, { type: 'accepted', ...id(text) });
  }

  nack(name: string, promised: string): string[] {
    return this.receive('b', { type: 'nack', ballot: ballot(name), promised: ballot(promised) });
  }

  notice(from: string, text: string): string[] {
    return this.receive(from, { type: 'chosen', ...id(text) });
  }

  fetch(from: string, text: string): string[] {
    return this.receive(from, { type: 'fetch', ...id(text) });
  }

  learn(text: string): string[] {
    return this.receive('b', { type: 'learn', chosen: vote(text) });
  }

  /** Delivers the request of read round 2.9. */
  ask(from: string, epoch = this.world.epoch): string[] {
    return this.receive(from, { type: 'read', epoch, round: { incarnation: 2, sequence: 9 } });
  }

  /** Delivers a read from `reader` that saw the vote `highest`. `leader` is the highest ballot that its sender knew. */
  piggyback(reader: string, sequence: number, highest: string, leader: string | null = null): string[] {
    const read = { reader, round: { incarnation: 1, sequence }, highest: id(highest) };
    return this.receive(reader, {
      type: 'piggybackedRead',
      leader: leader === null ? null : ballot(leader),
      ...read,
    });
  }

  /** Delivers a note from its origin. `leader` is the highest ballot that the origin knew. */
  submit(text: string, leader: string | null = null): string[] {
    const command = note(text);
    return this.receive(command.origin, {
      type: 'submit',
      leader: leader === null ? null : ballot(leader),
      command,
    });
  }

  tickAt(now: number): string[] {
    this.world.now = now;
    return this.step((replica) => replica.tick());
  }

  liveness(...alive: string[]): string[] {
    this.world.alive = new Set(alive);
    return this.step((replica) => replica.liveness());
  }
}
