/** Drives a proposer in isolation. Inputs are written as text, and effects are returned as lines. */
import { highestBallot, type Vote } from '../../src/paxos/ballot.ts';
import type { Known } from '../../src/paxos/environment.ts';
import { Proposer, type ProposerInput } from '../../src/paxos/proposer.ts';
import { ballot, lines, type Note, type Notes, note, notes, vote, type World, worldOf } from './notes.ts';

export class ProposerHarness {
  readonly world: World;
  readonly known: Known<Notes> & { chosen: Vote<readonly Note[]> | null } = { highest: null, chosen: null };
  readonly proposer: Proposer<Notes>;
  /** The nodes that the proposer reported as late. */
  readonly late: string[] = [];

  constructor(...[self = 'a', ...others]: string[]) {
    this.world = worldOf(self, self, ...others);
    this.proposer = new Proposer(notes, this.world, this.known);
  }

  /** Records a ballot, as the replica does for every ballot it sees. */
  see(name: string): void {
    this.known.highest = highestBallot(this.known.highest, ballot(name));
  }

  submit(text: string): string[] {
    return this.#step({ type: 'command', command: note(text) });
  }

  /** `highest` is the highest vote that the read saw. */
  piggyback(reader: string, sequence: number, highest = '9.z/9'): string[] {
    const { ballot, slot } = vote(highest);
    return this.#step({
      type: 'piggybackedRead',
      reader,
      round: { incarnation: 1, sequence },
      highest: { ballot, slot },
    });
  }

  promise(from: string, name: string, own: string | null = null, chosen: string | null = null): string[] {
    const read = (text: string | null): Vote<readonly Note[]> | null => (text === null ? null : vote(text));
    return this.#step({ type: 'promise', from, ballot: ballot(name), vote: read(own), chosen: read(chosen) });
  }

  accepted(from: string, id: string): string[] {
    const { ballot, slot } = vote(id);
    return this.#step({ type: 'accepted', from, ballot, slot });
  }

  nack(name: string, promised: string): string[] {
    this.see(promised);
    return this.#step({ type: 'nack', ballot: ballot(name), promised: ballot(promised) });
  }

  tickAt(now: number): string[] {
    this.world.now = now;
    return this.#step({ type: 'tick' });
  }

  liveness(...alive: string[]): string[] {
    this.world.alive = new Set(alive);
    return this.#step({ type: 'liveness' });
  }

  /** A proposer that leads in ballot 1.a. If `text` is given, all nodes have accepted that first note. */
  static leading(text: string | null, ...nodes: string[]): ProposerHarness {
    const harness = new ProposerHarness('a', ...nodes);
    harness.submit(text ?? 'b1');
    for (const node of ['a', ...nodes]) harness.promise(node, '1.a');
    if (text !== null) for (const node of ['a', ...nodes]) harness.accepted(node, '1.a/1');
    return harness;
  }

  #step(input: ProposerInput<Notes>): string[] {
    const effects = this.proposer.step(input);
    for (const effect of effects)
      if (effect.type === 'observe' && effect.observation.type === 'late')
        this.late.push(...effect.observation.nodes);
    return lines(effects);
  }
}
