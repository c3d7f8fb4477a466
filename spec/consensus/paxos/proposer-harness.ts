import type { Replica } from '../../../src/consensus/paxos/replica.ts';
import { worldOf } from './context.ts';
import { ballot, type Notes } from './notes.ts';
import { ReplicaHarness } from './replica-harness.ts';

/** Shows only what node a's proposer sends, and omits the writes and replies of its own acceptor and learner. */
export class ProposerHarness extends ReplicaHarness {
  /** `others` are the voters besides a. */
  constructor(...others: string[]) {
    super({}, worldOf('a', 'a', ...others));
  }

  /** A proposer that holds ballot 1.a. If `text` is given, that first note is chosen. Otherwise b1 is in flight. */
  static leading(text: string | null, ...others: string[]): ProposerHarness {
    const harness = new ProposerHarness(...others);
    harness.submit(text ?? 'b1');
    for (const node of ['a', ...others]) harness.promise(node, '1.a');
    if (text !== null) for (const node of ['a', ...others]) harness.accepted(node, '1.a/1');
    return harness;
  }

  /** The nodes that the proposer reported as late. */
  get late(): string[] {
    return this.effects.flatMap((effect) =>
      effect.type === 'observe' && effect.observation.type === 'late' ? effect.observation.nodes : [],
    );
  }

  see(name: string): void {
    this.replica.see(ballot(name));
  }

  override step(act: (replica: Replica<Notes>) => void): string[] {
    return super.step(act).filter((line) => !/^persist|^to a, after flush: accepted/.test(line));
  }
}
