/**
 * Memoizes a node's steps. A step depends only on the node's snapshot and the input. To take a new step, a fresh node
 * replays the inputs that first led to that snapshot.
 */
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Configuration } from './configuration.ts';
import { type Envelope, type NodeInput, Output, SearchedNode } from './node.ts';
import { Numbered } from './numbered.ts';
import type { Sources } from './patched.ts';
import { textOf } from './text.ts';
import type { Learned } from './votes.ts';

/** The properties of one node's state that the search needs to inspect. */
export interface Local {
  readonly self: NodeId;
  /** The first step that led here, or null for the initial state. */
  readonly origin: Step | null;
  readonly hasAlarm: boolean;
  readonly isFlushing: boolean;
  /** Whether the counter or the commit point has a change that no flush has started to write. */
  readonly isUnwritten: boolean;
  readonly isLeading: boolean;
  readonly alive: ReadonlySet<NodeId>;
  /** The sum of the durable pending increments at this node. */
  readonly recorded: bigint;
  /** What this node takes to be chosen, both in memory and on disk. */
  readonly learned: readonly Learned[];
}

interface Step {
  /** The number of the node's state before the step. */
  readonly before: number;
  readonly input: NodeInput;
}

/** The result of a step. */
export interface Outcome extends Step, Omit<Output, 'sent'> {
  readonly number: number;
  readonly local: number;
  readonly sent: readonly number[];
  readonly violation: string | null;
}

export class Steps {
  readonly locals = new Numbered<Local>();
  readonly envelopes = new Numbered<Envelope>();
  /** The numbers of the envelopes that the configuration always loses. */
  readonly lost = new Set<number>();
  readonly #configuration: Configuration;
  readonly #sources: Sources;
  readonly #outcomes = new Map<string, Outcome>();

  constructor(configuration: Configuration, sources: Sources) {
    this.#configuration = configuration;
    this.#sources = sources;
  }

  /** The number of `self`'s initial state. */
  first(self: NodeId): number {
    return this.#intern(this.#fresh(self), null);
  }

  /** The step that a node takes from state number `before`. Equal inputs must have the same `key`. */
  outcomeOf(before: number, input: NodeInput, key: string): Outcome {
    const name = `${before} ${key}`;
    const known = this.#outcomes.get(name);
    if (known !== undefined) return known;
    const outcome = this.#compute(this.replay(before), { before, input });
    this.#outcomes.set(name, outcome);
    return outcome;
  }

  /** Returns a new node in the state with this number. */
  replay(local: number): SearchedNode {
    const { self, origin } = this.locals.at(local);
    if (origin === null) return this.#fresh(self);
    const node = this.replay(origin.before);
    node.take(origin.input);
    return node;
  }

  /**
   * Checks that the snapshots are complete. Whenever a step has led to a known snapshot, the steps from that snapshot
   * must have the same outcomes after it as they had after the first one. Returns the inputs of two steps that differ.
   */
  audit(): { readonly checked: number; readonly difference: readonly NodeInput[] | null } {
    const from = Map.groupBy(this.#outcomes.values(), ({ before }) => before);
    const visible = ({ local, sent, replies, proposed, accepted, violation }: Outcome) =>
      textOf([local, sent.toSorted(), replies, proposed, accepted, violation]);
    let checked = 0;
    for (const first of this.#outcomes.values()) {
      const { origin } = this.locals.at(first.local);
      if (origin?.before === first.before && origin.input === first.input) continue;
      for (const second of from.get(first.local) ?? []) {
        const node = this.replay(first.before);
        node.take(first.input);
        checked += 1;
        if (visible(this.#compute(node, second)) !== visible(second))
          return { checked, difference: [first.input, second.input] };
      }
    }
    return { checked, difference: null };
  }

  #compute(node: SearchedNode, { before, input }: Step): Outcome {
    const step = { number: this.#outcomes.size, before, input };
    let output: Output;
    try {
      output = node.take(input);
    } catch (error) {
      const violation = error instanceof Error ? error.message : String(error);
      return { ...new Output(), ...step, local: before, sent: [], violation };
    }
    const local = this.#intern(node, { before, input });
    return { ...output, ...step, local, sent: this.#post(node, output), violation: null };
  }

  /** Numbers the messages that reach the network. They carry the ack numbers as of the end of the turn. */
  #post(node: SearchedNode, { sent }: Output): number[] {
    const { lost, setting } = this.#configuration;
    const { self: from, acks } = node.process.environment;
    const numbers = sent.flatMap(({ to, message }) => {
      if (to === from && !setting.isModel) return [];
      const envelope = { from, to, message, acks };
      const number = this.envelopes.numberOf(textOf(envelope), () => envelope);
      const link = `${from}>${to}`;
      if (lost.some((one) => [message.type, link, `${message.type} ${link}`].includes(one)))
        this.lost.add(number);
      return number;
    });
    return [...new Set(numbers)];
  }

  #fresh(self: NodeId): SearchedNode {
    const { nodes, setting } = this.#configuration;
    return new SearchedNode(self, nodes, this.#sources, setting);
  }

  #intern(node: SearchedNode, origin: Step | null): number {
    return this.locals.numberOf(textOf(node.snapshot()), () => {
      const { environment, engine, election } = node.process;
      const { disk, shared, next, running } = engine;
      return {
        self: environment.self,
        origin,
        hasAlarm: node.alarm !== null,
        isFlushing: running !== null,
        isUnwritten: next.hasCounter || shared.commitPoint !== disk.shared.commitPoint,
        isLeading: election.term !== null,
        alive: new Set(environment.alive),
        recorded: (disk.pending?.sealed?.amount ?? 0n) | (disk.pending?.open?.amount ?? 0n),
        learned: [
          { chosen: engine.counters.register().chosen, commitPoint: shared.commitPoint },
          { chosen: disk.register.chosen, commitPoint: disk.shared.commitPoint },
        ],
      };
    });
  }
}
