import type { Ballot, NodeId, VoteId } from '../../src/consensus/paxos/ballot.ts';
import { majority } from '../../src/consensus/paxos/environment.ts';
import type { EpochText } from '../../src/service/trace/events.ts';
import { demand } from './violation.ts';

/** The members of each epoch and the epoch of each node, at one point in the merged trace. */
export class Epochs {
  readonly #views = new Map<NodeId, EpochText>();
  /** Each epoch, as seen by the first node that handled a counter in it. */
  readonly #known = new Map<number, EpochText>();
  /** The nodes that handled a counter in epoch 1, during which nodes are still learning each other's IDs. */
  readonly #first = new Set<NodeId>();

  enter(node: NodeId, view: EpochText): void {
    this.#views.set(node, view);
  }

  /** Called when `node` handles a counter or a term. Checks that its view of the epoch matches the other nodes'. */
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
      'all nodes agree on the members',
      () => `${node} sees ${view.nodes.join(', ')}, but others see ${known.nodes.join(', ')}`,
    );
  }

  viewOf(node: NodeId): EpochText {
    const view = this.#views.get(node);
    demand(view !== undefined, 'the node is known', () => `${node} is unknown`);
    return view;
  }

  /** The majority size for the epoch of `ballot`. */
  majorityOf({ ballot }: Pick<VoteId, 'ballot'>): number {
    return majority(this.#known.get(ballot.epoch)?.nodes.length ?? 0);
  }

  isVoter(node: NodeId, { ballot }: Pick<VoteId, 'ballot'>): boolean {
    const epoch = ballot.epoch;
    return epoch === 1 || this.#known.get(epoch)?.nodes.includes(node) === true;
  }

  /** Checks that a node starts nothing new in an epoch that it has closed. */
  checkCurrent(node: NodeId, ballot: Ballot): void {
    this.confirm(node);
    const { epoch } = this.viewOf(node);
    demand(
      ballot.epoch === epoch,
      'a ballot belongs to the current epoch',
      () => `${node} is in epoch ${epoch}`,
    );
  }
}
