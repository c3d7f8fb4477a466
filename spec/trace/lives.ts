/** Checks that a node's trace is complete: numbers without gaps, lives that begin and end. */
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { EpochText } from '../../src/trace/events.ts';
import { isWellFormed } from './form.ts';
import type { Line, Placed } from './line.ts';
import { demand, Refusal } from './refusal.ts';

interface Life {
  readonly incarnation: number;
  number: number;
  clock: number;
  hasEnded: boolean;
  nodes: readonly NodeId[];
  readonly store: string;
  readonly peersUp: Set<NodeId>;
  /** The node began anew, with other nodes. Changes of links meanwhile were not traced. */
  isAnew: boolean;
}

export class Lives {
  readonly #lives = new Map<NodeId, Life>();
  /** All nodes that any trace has named. */
  #names: readonly NodeId[] = [];
  #crashes = 0;

  /** Lives that were cut off. */
  get crashes(): number {
    return this.#crashes;
  }

  /** Passes the trace through, and flags each line that contradicts the trace's own earlier lines. */
  *follow(trace: Iterable<Placed>): Generator<Placed> {
    for (const placed of trace) {
      const { line } = placed;
      try {
        demand(
          line !== null,
          'well formed',
          () => 'it is no event, and not the last of a life that was cut off',
        );
        this.#step(line);
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        yield { ...placed, refusal: error };
        return;
      }
      yield placed;
    }
  }

  #step(line: Line): void {
    const life = this.#lives.get(line.node);
    if (line.event === 'started' && line.incarnation !== life?.incarnation) {
      this.#begin(line, life);
      return;
    }
    demand(
      life !== undefined && life.incarnation === line.incarnation,
      'a life begins with started',
      () => `${line.node} has not started its life ${line.incarnation}`,
    );
    demand(
      !life.hasEnded,
      'nothing happens after the end of a life',
      () => `life ${life.incarnation} has ended`,
    );
    demand(
      line.number === life.number + 1,
      'local numbers have no gaps',
      () => `after ${life.number} comes ${line.number}: lines are missing, doubled or out of order`,
    );
    demand(line.clock > life.clock, 'the clock of a node grows', () => `it was ${life.clock}`);
    this.#name(line.event === 'entered' ? namesIn(line) : []);
    isWellFormed(line, this.#names);
    life.number = line.number;
    life.clock = line.clock;
    if (line.event === 'started') {
      configured(line, life.store);
      const before = life.nodes.join(' ');
      demand(line.nodes.join(' ') !== before, 'it begins anew with other nodes', () => `they were ${before}`);
      life.nodes = line.nodes;
      this.#name(line.nodes);
      life.isAnew = true;
    } else if (line.event === 'ended') life.hasEnded = true;
    else if (line.event === 'link up') {
      demand(line.peer !== line.node, 'a link is to another', () => `it is to ${line.peer}`);
      const wasDown = !life.peersUp.has(line.peer) || life.isAnew;
      demand(wasDown, 'a link that comes up was down', () => `${line.peer} was linked`);
      life.peersUp.add(line.peer);
    } else if (line.event === 'link down') {
      const wasUp = life.peersUp.delete(line.peer);
      demand(wasUp, 'a link that goes down was up', () => `${line.peer} was not linked`);
    }
  }

  /** Checks the end of the trace. With `mayBeCut`, the last lives may lack their end, too. */
  end(mayBeCut: boolean): void {
    for (const [node, { incarnation, number, hasEnded }] of this.#lives) {
      if (hasEnded) continue;
      this.#crashes += 1;
      demand(
        mayBeCut,
        'a life ends with ended',
        () => `the last event of ${node} is ${incarnation}.${number}: it was killed, or lines are missing`,
      );
    }
  }

  #name(nodes: readonly NodeId[]): void {
    const isNew = nodes.some((node) => !this.#names.includes(node));
    if (isNew) this.#names = [...new Set([...this.#names, ...nodes])];
  }

  #begin(line: Line & { readonly event: 'started' }, before: Life | undefined): void {
    isWellFormed(line, []);
    const { node, incarnation, number, clock } = line;
    const last = before === undefined ? null : `${before.incarnation}.${before.number}`;
    demand(
      before === undefined || incarnation > before.incarnation,
      'incarnations grow',
      () => `${node} was in its life ${before?.incarnation}`,
    );
    demand(
      line.after === last,
      'a life follows the last event of the one before',
      () => `that was ${line.after ?? 'none'}, but the last that there is was ${last ?? 'none'}`,
    );
    demand(number === 1, 'local numbers have no gaps', () => `a life begins with ${number}`);
    demand(
      before === undefined || clock > before.clock,
      'the clock of a node grows',
      () => `it was ${before?.clock}`,
    );
    configured(line, before?.store ?? line.store);
    if (before !== undefined && !before.hasEnded) this.#crashes += 1;
    const { nodes, store } = line;
    this.#name([node, ...nodes]);
    const life = { incarnation, number, clock, hasEnded: false, nodes, store, peersUp: new Set<NodeId>() };
    this.#lives.set(node, { ...life, isAnew: false });
  }
}

function namesIn(line: EpochText): readonly NodeId[] {
  const lists: readonly unknown[] = [line.nodes, line.leavers, line.before, line.gone];
  return lists.flatMap((list) => (Array.isArray(list) ? list.map(String) : []));
}

function configured({ store }: Line & { readonly event: 'started' }, before: string): void {
  // A node that has lost its disk is not the same node any more.
  demand(store === before, 'a node keeps its store', () => `it was ${before}`);
}
