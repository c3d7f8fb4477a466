import { epochOf, type NodeId, type VoteId } from '../../src/paxos/ballot.ts';
import { majority } from '../../src/paxos/environment.ts';
import type { EpochText } from '../../src/trace/events.ts';
import { demand } from './refusal.ts';

/** Which nodes there are in which epoch, and in which epoch each node is, at one moment of the merged traces. */
export class Epochs {
  readonly #views = new Map<NodeId, EpochText>();
  /** Each epoch as the first node sees it that has handled a counter in it. */
  readonly #known = new Map<number, EpochText>();
  /** The nodes that have handled a counter in the first epoch, in which nodes learn each other's names. */
  readonly #first = new Set<NodeId>();

  enter(node: NodeId, view: EpochText): void {
    this.#views.set(node, view);
  }

  /** `node` handles a counter: its view of the epoch has to match that of the others. */
  confirm(node: NodeId): void {
    const view = this.viewOf(node);
    const known = this.#known.get(view.epoch) ?? view;
    this.#known.set(view.epoch, known);
    if (view.epoch === 1) this.#first.add(node);
    const isSame =
      view === known ||
      (view.epoch === 1
        ? view.nodes.length === known.nodes.length
        : String([view.nodes, view.gone]) === String([known.nodes, known.gone]));
    demand(
      isSame && this.#first.size <= (this.#known.get(1)?.nodes.length ?? Infinity),
      'all have the same nodes',
      () => `for ${node} they are ${view.nodes.join(', ')}, for others ${known.nodes.join(', ')}`,
    );
  }

  viewOf(node: NodeId): EpochText {
    const view = this.#views.get(node);
    demand(view !== undefined, 'it is one of the nodes', () => `${node} is none`);
    return view;
  }

  /** The size of a majority of the nodes that decide on `vote`. */
  majorityOf({ ballot }: Pick<VoteId, 'ballot'>): number {
    return majority(this.#known.get(epochOf(ballot))?.nodes.length ?? 0);
  }

  isVoter(node: NodeId, { ballot }: Pick<VoteId, 'ballot'>): boolean {
    const epoch = epochOf(ballot);
    return epoch === 1 || this.#known.get(epoch)?.nodes.includes(node) === true;
  }

  /** The nodes that had drained, or were given up, before the epoch of `vote`. */
  goneIn({ ballot }: Pick<VoteId, 'ballot'>): readonly NodeId[] {
    return this.#known.get(epochOf(ballot))?.gone ?? [];
  }
}
