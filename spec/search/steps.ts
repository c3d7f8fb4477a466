/** Memoizes a node's steps. A step depends only on the node's state and the input. */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterReply } from '../../src/counter/counter.ts';
import type { CounterState } from '../../src/counter/state.ts';
import type { NodeId, Vote } from '../../src/paxos/ballot.ts';
import type { Configuration } from './configuration.ts';
import { read, textOf, write } from './graph.ts';
import { type NodeInput, SearchedNode, type World } from './node.ts';
import { Numbered } from './numbered.ts';
import type { Roles } from './shipped.ts';
import type { Accepted } from './votes.ts';

export interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: CounterMessage;
}

/** One node's serialized state, plus the properties that the search needs to inspect. */
export interface Local {
  readonly text: string;
  readonly hasAlarm: boolean;
  readonly isFlushing: boolean;
  readonly isUnwritten: boolean;
  readonly alive: ReadonlySet<NodeId>;
  /** The sum of the durable pending increments at this node. */
  readonly recorded: bigint;
  /** This node's chosen votes, both in memory and on disk. */
  readonly chosen: readonly Vote<CounterState>[];
}

/** The result of a step. */
export interface Outcome {
  readonly number: number;
  readonly local: number;
  readonly sent: readonly number[];
  readonly replies: readonly { readonly request: number; readonly reply: CounterReply }[];
  readonly proposed: readonly Vote<CounterState>[];
  readonly accepted: readonly Accepted[];
  readonly violation: string | null;
}

const NOBODY: World = { sent: () => undefined, replied: () => undefined, durable: () => undefined };

export class Steps {
  readonly locals = new Numbered<Local>();
  readonly envelopes = new Numbered<Envelope>();
  readonly #configuration: Configuration;
  readonly #roles: Roles;
  readonly #outcomes = new Map<string, Outcome>();

  constructor(configuration: Configuration, roles: Roles) {
    this.#configuration = configuration;
    this.#roles = roles;
  }

  /** The number of `self`'s initial state. */
  first(self: NodeId): number {
    return this.#intern(this.#fresh(self, NOBODY));
  }

  /** The step that `self` takes from state number `before`. Equal inputs must have the same `key`. */
  outcomeOf(self: NodeId, before: number, input: NodeInput, key: string): Outcome {
    const name = `${self} ${before} ${key}`;
    const known = this.#outcomes.get(name);
    if (known !== undefined) return known;
    const outcome = this.#compute(self, before, input);
    this.#outcomes.set(name, outcome);
    return outcome;
  }

  #compute(self: NodeId, before: number, input: NodeInput): Outcome {
    const { lost, setting } = this.#configuration;
    const sent = new Set<number>();
    const replies: { request: number; reply: CounterReply }[] = [];
    const proposed: Vote<CounterState>[] = [];
    const accepted: Accepted[] = [];
    const one = this.#fresh(self, {
      sent: (from, to, message) => {
        if (message.type === 'accept') proposed.push(message.vote);
        if (message.type === 'accepted') accepted.push({ node: from, id: message });
        const isLost = lost.includes(message.type) || lost.includes(`${message.type} ${from}>${to}`);
        if ((to !== from || setting.isModel) && !isLost) sent.add(this.#post(from, to, message));
      },
      replied: (request, reply) => replies.push({ request, reply }),
      durable: (leader, { vote }) => {
        if (vote !== null) accepted.push({ node: leader, id: vote });
      },
    });
    read(this.locals.at(before).text, one);
    let violation: string | null = null;
    try {
      one.take(input);
    } catch (error) {
      violation = error instanceof Error ? error.message : String(error);
    }
    const local = violation === null ? this.#intern(one) : before;
    return { number: this.#outcomes.size, local, sent: [...sent], replies, proposed, accepted, violation };
  }

  #post(from: NodeId, to: NodeId, message: CounterMessage): number {
    return this.envelopes.numberOf(`${from}${to}${textOf(message)}`, () => ({ from, to, message }));
  }

  #fresh(self: NodeId, world: World): SearchedNode {
    const { nodes, setting } = this.#configuration;
    return new SearchedNode(self, nodes, this.#roles, setting, world);
  }

  #intern(one: SearchedNode): number {
    const text = write(one);
    return this.locals.numberOf(text, () => {
      const { sealed, open } = one.pending ?? { sealed: null, open: null };
      return {
        text,
        hasAlarm: one.counter.alarm !== null,
        isFlushing: one.flush !== null,
        isUnwritten: one.unwritten !== 'nothing',
        alive: one.environment.alive,
        recorded: (sealed?.amount ?? 0n) | (open?.amount ?? 0n),
        chosen: [one.counter.chosen, one.register.chosen].filter((chosen) => chosen !== null),
      };
    });
  }
}
