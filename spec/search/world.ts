/** The states of a small cluster and the actions that are possible in each. */
import type { NodeId } from '../../src/paxos/ballot.ts';
import { InvariantViolation } from '../history/operation.ts';
import { type ClientHistory, isOver, serializeClients, updateClients } from './clients.ts';
import type { Configuration } from './configuration.ts';
import type { NodeInput } from './node.ts';
import { Numbered } from './numbered.ts';
import type { Roles } from './shipped.ts';
import { type Envelope, type Outcome, Steps } from './steps.ts';
import { checkDurability, checkResponses, NO_VOTES, nameOf, recordVotes, type Votes } from './votes.ts';
import { inputWords } from './words.ts';

/** A global state. Its components are interned and referred to by number. */
export interface State {
  /** The state of each node. */
  readonly locals: readonly number[];
  /** The set of messages in flight, sorted by number. */
  readonly inFlight: readonly number[];
  readonly votes: number;
  readonly clients: number;
  /** The remaining budget for each kind of fault and timeout. */
  readonly left: readonly number[];
}

/** A possible transition. */
export interface Action {
  readonly node: number;
  readonly input: NodeInput;
  /** Equal inputs to a node have the same key. */
  readonly key: string;
  /** The message that this action consumes. */
  readonly takes: number | null;
  /** The index in `left` of the budget that it uses. */
  readonly uses: number | null;
}

/** Indexes into `left`. The alarms of each node come after them. */
const [CRASHES, DUPLICATES, SUSPICIONS, ALARMS] = [0, 1, 2, 3];

export class SearchedWorld {
  readonly configuration: Configuration;
  readonly #steps: Steps;
  readonly #votes = new Numbered<Votes>();
  readonly #clients = new Numbered<ClientHistory>();
  readonly #recordedVotes = new Map<string, number>();
  readonly #checked = new Set<string>();

  constructor(configuration: Configuration, roles: Roles) {
    this.configuration = configuration;
    this.#steps = new Steps(configuration, roles);
  }

  /** The number of distinct single-node states seen so far. */
  get localStates(): number {
    return this.#steps.locals.values.length;
  }

  /** One node's serialized state. */
  textOf(state: State, node: number): string {
    return this.#steps.locals.at(state.locals[node] ?? 0).text;
  }

  /** The messages in flight. With `isModel`, every message ever sent. */
  envelopes(state: State): Envelope[] {
    return state.inFlight.map((number) => this.#steps.envelopes.at(number));
  }

  clientsIn(state: State): ClientHistory {
    return this.#clients.at(state.clients);
  }

  keyOf({ locals, inFlight, votes, clients, left }: State): string {
    return `${locals.join()};${inFlight.join()};${votes};${clients};${left.join()}`;
  }

  first(): State {
    const { nodes, operations, crashes, duplicates, suspicions, alarms } = this.configuration;
    return {
      locals: nodes.map((self) => this.#steps.first(self)),
      inFlight: [],
      votes: this.#votes.numberOf(NO_VOTES.text, () => NO_VOTES),
      clients: this.#internClients(operations.map(() => null)),
      left: [crashes.max, duplicates, suspicions.max, ...nodes.map((node) => alarms[node] ?? 0)],
    };
  }

  /** All actions that are possible in `state`. */
  actions(state: State): Action[] {
    return [
      ...this.#clientRequests(state),
      ...this.#deliveries(state),
      ...state.locals.flatMap((local, node) => this.#ownActions(state, local, node)),
    ];
  }

  /** The next fault-free action toward quiescence, or null if the cluster is quiescent. */
  nextQuiescingAction(state: State): Action | null {
    const [delivery] = this.#deliveries(state);
    if (delivery !== undefined) return delivery;
    const node = state.locals.findIndex((local) => this.#steps.locals.at(local).isFlushing);
    return node < 0 ? null : { ...DONE, node };
  }

  /** The action in which a client starts operation number `request`. */
  clientRequest(request: number): Action {
    const { kind, node } = this.configuration.operations[request] ?? { kind: 'read', node: '' };
    const input: NodeInput =
      kind === 'read'
        ? { type: 'read', request }
        : { type: 'increment', request, amount: 8n ** BigInt(request) };
    return { node: this.#indexOf(node), input, key: `o${request}`, takes: null, uses: null };
  }

  #deliveries(state: State): Action[] {
    const mayDuplicate = (state.left[DUPLICATES] ?? 0) > 0;
    // The model never removes messages.
    const { isModel } = this.configuration.setting;
    return state.inFlight.flatMap((number) => {
      const { from, to, message } = this.#steps.envelopes.at(number);
      const input: NodeInput = { type: 'message', from, message };
      const taken = {
        node: this.#indexOf(to),
        input,
        key: `m${number}`,
        takes: isModel ? null : number,
        uses: null,
      };
      return mayDuplicate ? [taken, { ...taken, takes: null, uses: DUPLICATES }] : [taken];
    });
  }

  #clientRequests({ clients }: State): Action[] {
    const known = this.#clients.at(clients);
    return this.configuration.operations.flatMap(({ after }, request) =>
      known[request] === null && isOver(known, after) ? [this.clientRequest(request)] : [],
    );
  }

  #ownActions(state: State, number: number, node: number): Action[] {
    const { nodes, crashes, suspicions, isLazy, setting } = this.configuration;
    const local = this.#steps.locals.at(number);
    const self = nodes[node] ?? '';
    const isLeft = (index: number) => (state.left[index] ?? 0) > 0;
    const own = (input: NodeInput, key: string, uses: number | null): Action => ({
      node,
      input,
      key,
      takes: null,
      uses,
    });
    const possible: Action[] = [];
    if (setting.isModel) possible.push(own({ type: 'turn' }, 'turn', null));
    if (local.isFlushing) possible.push({ ...DONE, node });
    else if (isLazy && local.isUnwritten) possible.push(own({ type: 'lazyFlush' }, 'lazyFlush', null));
    if (local.hasAlarm && isLeft(ALARMS + node))
      possible.push(own({ type: 'alarm' }, 'alarm', ALARMS + node));
    if (isLeft(CRASHES) && crashes.at.includes(self)) {
      possible.push(own({ type: 'crash', flushed: false }, 'crash', CRASHES));
      if (local.isFlushing) possible.push(own({ type: 'crash', flushed: true }, 'crash late', CRASHES));
    }
    if (isLeft(SUSPICIONS) && suspicions.at.includes(self)) {
      for (const other of nodes) {
        if (other === self) continue;
        const type = local.alive.has(other) ? 'suspect' : 'trust';
        possible.push(own({ type, node: other }, `${type} ${other}`, SUSPICIONS));
      }
    }
    return possible;
  }

  /** Returns the next state, or null if the action has no effect. Throws if an invariant is violated. */
  take(state: State, action: Action): State | null {
    const before = state.locals[action.node] ?? 0;
    const self = this.configuration.nodes[action.node] ?? '';
    const outcome = this.#steps.outcomeOf(self, before, action.input, action.key);
    if (outcome.violation !== null) throw new InvariantViolation(outcome.violation);
    const votes = this.#recordVotes(state.votes, outcome);
    const known = this.#clients.at(state.clients);
    const after = updateClients(known, self, action.input, outcome.replies);
    const clients = after === known ? state.clients : this.#internClients(after);
    const inFlight = new Set(state.inFlight);
    if (action.takes !== null) inFlight.delete(action.takes);
    const rest = inFlight.size;
    for (const sent of outcome.sent) inFlight.add(sent);
    // A step that only removes a message is equivalent to losing it, and leads to no new behavior.
    const isNothing =
      outcome.local === before &&
      votes === state.votes &&
      clients === state.clients &&
      inFlight.size === rest;
    if (isNothing) return null;
    const next: State = {
      locals: state.locals.with(action.node, outcome.local),
      inFlight: [...inFlight].sort((a, b) => a - b),
      votes,
      clients,
      left:
        action.uses === null ? state.left : state.left.with(action.uses, (state.left[action.uses] ?? 0) - 1),
    };
    this.#check(next, action.node);
    return next;
  }

  wordsOf({ node, input, uses }: Action): string {
    const words = inputWords(this.configuration.nodes[node] ?? '', input);
    return uses === DUPLICATES ? `${words} (duplicated)` : words;
  }

  #recordVotes(before: number, { number, proposed, accepted }: Outcome): number {
    if (proposed.length === 0 && accepted.length === 0) return before;
    const key = `${before} ${number}`;
    const known = this.#recordedVotes.get(key);
    if (known !== undefined) return known;
    const votes = recordVotes(this.#votes.at(before), this.configuration.nodes.length, proposed, accepted);
    const after = this.#votes.numberOf(votes.text, () => votes);
    this.#recordedVotes.set(key, after);
    return after;
  }

  #internClients(clients: ClientHistory): number {
    return this.#clients.numberOf(serializeClients(clients), () => clients);
  }

  /** Checks that depend only on the responses and the votes are cached. */
  #check(state: State, node: number): void {
    const [clients, votes] = [this.#clients.at(state.clients), this.#votes.at(state.votes)];
    const key = `${state.clients} ${state.votes}`;
    if (!this.#checked.has(key)) {
      checkResponses(clients, votes);
      this.#checked.add(key);
    }
    checkDurability(
      clients,
      votes,
      (one) => this.#steps.locals.at(state.locals[this.#indexOf(one)] ?? 0).recorded,
    );
    for (const chosen of this.#steps.locals.at(state.locals[node] ?? 0).chosen) {
      if (!votes.chosen.has(nameOf(chosen)))
        throw new InvariantViolation(`${nameOf(chosen)} was learned but never chosen`);
    }
  }

  #indexOf(node: NodeId): number {
    return this.configuration.nodes.indexOf(node);
  }
}

const DONE = { input: { type: 'flush' }, key: 'flush', takes: null, uses: null } as const;
