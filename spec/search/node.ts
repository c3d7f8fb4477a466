/**
 * One node in a search. It stands in for src/node/core.ts, and connects the production roles, election, term and
 * follower to a simplified engine. Each input is handled in its own turn.
 */
import type { ClusterTime } from '../../src/cluster/clocks.ts';
import type { NodeEnvironment } from '../../src/cluster/environment.ts';
import type { CounterMessage, PeerMessage } from '../../src/cluster/messages.ts';
import type { Acks } from '../../src/counter/batching/acks.ts';
import type { CounterReply } from '../../src/counter/register/counter.ts';
import type { CounterState } from '../../src/counter/register/state.ts';
import type { Engine } from '../../src/engine/engine.ts';
import type { LoadedCounter as EngineCounter } from '../../src/engine/loaded-counters.ts';
import {
  compareBallots,
  compareVotes,
  higherBallot,
  isTermBallot,
  type NodeId,
  nextRound,
  type Vote,
  type VoteId,
} from '../../src/paxos/ballot.ts';
import { majorityAlive } from '../../src/paxos/environment.ts';
import { EMPTY, INITIAL_SHARED_STATE } from '../../src/store/store.ts';
import type { Election } from '../../src/sync/election.ts';
import type { Follower } from '../../src/sync/follower.ts';
import { InvariantViolation } from '../history/operation.ts';
import { COUNTER } from './clients.ts';
import { type Disk, SearchedEngine } from './engine.ts';
import type { Sources } from './patched.ts';

export interface Setting {
  /** Whether accepts go to a majority first and to the other nodes only after a timeout. */
  readonly isThrifty: boolean;
  /** Whether origins raise their ack numbers. Otherwise no batch is ever acknowledged. */
  readonly hasAcks: boolean;
  readonly minority: 'accept' | 'reject';
  /** In ticks. */
  readonly commitTimeout: number;
  readonly readTimeout: number;
  /**
   * Whether to take the same steps as Quorate.tla. The end of a turn, a node's `submit` and `accepted` to itself and
   * the flush of its own vote are then separate steps, while any other step and its flush are a single one.
   */
  readonly isModel: boolean;
}

/** A message about the counter, or one that covers all counters. */
export type SearchedMessage =
  | CounterMessage
  | (PeerMessage & { readonly type: 'prepareAll' | 'promiseAll' | 'advance' | 'catchUpPage' });

export interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: SearchedMessage;
  readonly acks: Acks;
}

export type NodeInput =
  | ({ readonly type: 'message' } & Envelope)
  | { readonly type: 'increment'; readonly request: number; readonly amount: bigint }
  | { readonly type: 'read'; readonly request: number }
  /** The end of a turn, when that is a separate step. */
  | { readonly type: 'turn' }
  /** Time advances to the next timeout. */
  | { readonly type: 'alarm' }
  /** The flush in progress completes. */
  | { readonly type: 'flush' }
  /** A flush starts even though no effect is waiting for it. */
  | { readonly type: 'lazyFlush' }
  /** All peers report that they have no leader, so the node starts a term. */
  | { readonly type: 'elect' }
  /** The node crashes and restarts. Other nodes can't tell whether a flush in progress completed. */
  | { readonly type: 'crash'; readonly flushed: boolean }
  | { readonly type: 'suspect' | 'trust'; readonly node: NodeId };

/** What a node did in one step. */
export class Output {
  /** It includes the messages that the node sent to itself. */
  readonly sent: { readonly to: NodeId; readonly message: SearchedMessage }[] = [];
  readonly replies: { readonly request: number; readonly reply: CounterReply }[] = [];
  readonly proposed: Vote<CounterState>[] = [];
  /** The votes that are now durable, or were superseded by a higher vote in the same flush. */
  readonly accepted: VoteId[] = [];
}

/** The messages to itself that a node in the model receives in a separate step. */
export const APART: readonly SearchedMessage['type'][] = ['submit', 'accepted'];

const CLOCK = { now: 0, isSynchronized: true, hasFailed: false } as ClusterTime;

/** Everything that a crash loses. */
interface Process {
  readonly environment: NodeEnvironment;
  readonly engine: SearchedEngine;
  readonly election: Election;
  readonly follower: Follower;
}

export class SearchedNode {
  process: Process;
  readonly #self: NodeId;
  readonly #nodes: readonly NodeId[];
  readonly #sources: Sources;
  readonly #setting: Setting;
  #output = new Output();

  constructor(self: NodeId, nodes: readonly NodeId[], sources: Sources, setting: Setting) {
    this.#self = self;
    this.#nodes = nodes;
    this.#sources = sources;
    this.#setting = setting;
    this.process = this.#start({ ...EMPTY, shared: INITIAL_SHARED_STATE }, 1);
  }

  snapshot() {
    const { environment, engine, election, follower } = this.process;
    const { self, incarnation, now, alive } = environment;
    return {
      environment: { self, incarnation, now, alive, ...environment.snapshot() },
      engine: engine.snapshot(),
      term: election.term?.snapshot() ?? null,
      follower: follower.snapshot(),
    };
  }

  /** The tick of the next timeout, or null. A term has one while its commit point is waiting for something. */
  get alarm(): number | null {
    const { environment, engine, election } = this.process;
    const isWaiting =
      election.term !== null && (!election.term.isEstablished || (engine.loaded?.pins ?? 0) > 0);
    return engine.loaded?.counter.alarm ?? (isWaiting ? environment.now + environment.adaptiveTimeout : null);
  }

  take(input: NodeInput): Output {
    this.#output = new Output();
    this.#handle(input);
    const { isModel } = this.#setting;
    const { engine } = this.process;
    this.#turn(!isModel || input.type === 'turn');
    engine.start(isModel || input.type === 'lazyFlush');
    while (isModel && engine.running !== null && !this.#isVoting) {
      engine.flushed();
      engine.start(true);
    }
    if (!isModel) engine.release();
    return this.#output;
  }

  /** Whether the flush in progress writes a vote that this node has proposed. */
  get #isVoting(): boolean {
    const { running, disk } = this.process.engine;
    const vote = running?.write?.register.vote;
    return vote !== disk.register.vote && vote?.ballot.node === this.#self;
  }

  #handle(input: NodeInput): void {
    const { environment, engine, election, follower } = this.process;
    switch (input.type) {
      case 'message':
        environment.receiveAcks(input.acks);
        this.#dispatch(input.from, input.message);
        break;
      case 'increment':
        engine.load().counter.increment(input.request, input.amount);
        break;
      case 'read': {
        const deadline = environment.now + this.#setting.readTimeout;
        engine.load().counter.read({ request: input.request, all: false, deadline });
        break;
      }
      case 'alarm':
        environment.now = Math.max(this.alarm ?? 0, environment.now + 1);
        if (engine.loaded?.counter.alarm != null) engine.loaded.counter.tick();
        if (engine.loaded !== null) engine.stepped(engine.loaded);
        election.tick();
        follower.tick();
        break;
      case 'suspect':
        environment.linkDown(input.node);
        election.linkDown(input.node);
        engine.livenessChanged();
        break;
      case 'trust':
        environment.linkUp(input.node);
        election.linkUp(input.node);
        engine.livenessChanged();
        break;
      case 'elect':
        this.#elect();
        break;
      case 'flush':
        this.#flushed();
        break;
      case 'crash':
        if (input.flushed) engine.write();
        this.process = this.#start(engine.disk, environment.incarnation + 1);
        break;
    }
  }

  #dispatch(from: NodeId, message: SearchedMessage): void {
    const { engine, election, follower } = this.process;
    if (message.type === 'prepareAll') {
      engine.cause = [from, message];
      election.receive(from, message);
      engine.cause = null;
      if (from !== this.#self && compareVotes(engine.disk.shared.commitPoint, message.above) > 0)
        this.#sendPage(from);
    } else if (message.type === 'promiseAll') election.receive(from, message);
    else if (message.type === 'advance') follower.advance(message);
    else if (message.type === 'catchUpPage') {
      for (const { vote } of message.votes) engine.learn(engine.load(), vote);
      engine.shared.commit(message.commitPoint as VoteId);
      follower.follow();
    } else if (message.type === 'accepted' && isTermBallot(message.ballot)) {
      const { ballot, slot } = message;
      election.receive(from, { type: 'acceptedSlots', ballot, from: slot - 1, to: slot });
    } else {
      const loaded = engine.load();
      if (message.type === 'accept' && isTermBallot(message.vote.ballot))
        follower.received(loaded as EngineCounter, message.vote);
      engine.deliver(loaded, from, message);
    }
  }

  /** A catch-up of one counter has only one page. It is sent without a request, when the peer is known to need it. */
  #sendPage(to: NodeId): void {
    const { engine } = this.process;
    const { register, shared } = engine.disk;
    const votes = register.chosen === null ? [] : [{ counter: COUNTER, vote: register.chosen }];
    const page = {
      start: null,
      purgePoint: null,
      others: [],
      size: 1,
      hasEntries: false,
      after: '',
      until: null,
    };
    engine.send(to, { type: 'catchUpPage', commitPoint: shared.commitPoint, votes, ...page });
  }

  #flushed(): void {
    const { engine } = this.process;
    const before = engine.disk.shared.commitPoint?.ballot ?? null;
    engine.flushed();
    const after = engine.disk.shared.commitPoint?.ballot ?? null;
    if (after?.node === this.#self && compareBallots(before, after) < 0)
      for (const node of this.#peers) this.#sendPage(node);
  }

  /** The first term starts only after a write, which may have gone to another counter. */
  #elect(): void {
    const { engine, election } = this.process;
    const highest = engine.shared.highest ?? nextRound(null, 1, this.#self);
    const status = { epoch: 1, commitPoint: null, highest, leader: null, isCandidate: false, position: 0 };
    for (const node of this.#peers) election.receive(node, { type: 'heartbeat', ...status });
    election.heartbeats.clear();
  }

  get #peers(): NodeId[] {
    return this.#nodes.filter((node) => node !== this.#self);
  }

  /** Mirrors the engine's turns, until the node has nothing left to do. */
  #turn(isEnded: boolean): void {
    const { environment, engine, election } = this.process;
    if (engine.loaded !== null) engine.stepped(engine.loaded);
    // Loading the counter resubmits its pending increments.
    else if (engine.disk.pending !== null && majorityAlive(environment)) engine.load();
    do {
      const { loaded, isUnaware } = engine;
      engine.isUnaware = false;
      if (isUnaware && loaded?.counter.isBusy) {
        loaded.counter.liveness();
        engine.stepped(loaded);
      }
      for (const message of engine.inbox.splice(0)) this.#dispatch(this.#self, message as SearchedMessage);
      if (isEnded) engine.endTurn();
      election.turn();
      if (isEnded) engine.endTurn();
    } while (engine.isUnaware || engine.inbox.length > 0);
    if (this.#setting.hasAcks) this.#acknowledge();
  }

  /** Scans the pending increments as early as src/engine/resubmission.ts could, and raises the ack number. */
  #acknowledge(): void {
    const { environment, engine } = this.process;
    const { sealed, open } = engine.disk.pending ?? {};
    const stored = [sealed, open].flatMap((batch) => batch?.number ?? []);
    if (environment.mayHavePending && !engine.next.hasRecords && !engine.running?.hasRecords) {
      environment.beginPendingScan();
      for (const number of stored) environment.recordBatch(number);
      environment.endPendingScan();
    }
    environment.acknowledge();
    if (stored.some((number) => environment.isAcknowledged(this.#self, number)))
      throw new InvariantViolation('a batch is acknowledged, but a crash would bring it back as pending');
  }

  #start(disk: Disk, incarnation: number): Process {
    const { NodeEnvironment, Election, Follower } = this.#sources;
    const nodes = this.#nodes;
    const environment = new NodeEnvironment({
      ...this.#setting,
      view: { epoch: 1, self: this.#self, nodes, leavers: [], before: [], gone: [] },
      incarnation,
      random: () => 0,
      clock: CLOCK,
      isTraced: false,
      acks: disk.shared.acks,
      hasPending: disk.pending !== null,
    });
    for (const node of this.#peers) environment.linkUp(node);
    if (!this.#setting.isThrifty) Object.defineProperty(environment, 'quorum', { value: nodes });
    const engine = new SearchedEngine(this.#sources, environment, disk, {
      proposed: (loaded, vote, asked) => {
        this.#output.proposed.push(vote);
        if (isTermBallot(vote.ballot)) election.term?.proposed(loaded as EngineCounter, vote, asked);
      },
      sent: (to, message) =>
        this.#sent(to, (message.type === 'counter' ? message.message : message) as never),
      replied: (request, reply) => this.#output.replies.push({ request, reply }),
      written: ({ register }) => {
        if (compareVotes(register.chosen, engine.disk.register.chosen) < 0)
          throw new InvariantViolation('the durable chosen vote decreased');
        if (register.vote !== null) this.#output.accepted.push(register.vote);
      },
    });
    const election = new Election({ engine: engine as unknown as Engine, clock: CLOCK });
    return { environment, engine, election, follower: new Follower(engine as unknown as Engine) };
  }

  #sent(to: NodeId, message: SearchedMessage): boolean {
    if (!isDurable(message, this.process.engine.disk))
      throw new InvariantViolation(`${message.type} was sent before its contents were durable`);
    this.#output.sent.push({ to, message });
    if (message.type === 'accepted') this.#output.accepted.push(message);
    return to === this.#self && !(this.#setting.isModel && APART.includes(message.type));
  }
}

/** Checks persist-before-send: an acceptor's promise and vote must be durable before it reports them. */
function isDurable(message: SearchedMessage, { register, shared }: Disk): boolean {
  const promised = higherBallot(register.promise, shared.standing);
  switch (message.type) {
    case 'promise':
      return compareBallots(promised, message.ballot) >= 0 && compareVotes(register.vote, message.vote) >= 0;
    case 'accepted':
      return compareBallots(promised, message.ballot) >= 0 && compareVotes(register.vote, message) >= 0;
    case 'readReply':
      return compareVotes(register.vote, message.vote) >= 0;
    case 'promiseAll':
      return compareBallots(shared.standing, message.ballot) >= 0;
    default:
      return true;
  }
}
