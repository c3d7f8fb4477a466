/**
 * Maps the steps of each role to the actions of spec/tla/Quorate.tla and to the trace events that record
 * them. The compiler checks that every role input, message, effect and event appears in some row.
 */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterEffect, CounterInput, CounterReply } from '../../src/counter/counter.ts';
import type { CounterTypes } from '../../src/counter/state.ts';
import type { SumBatcher } from '../../src/counter/sum-batcher.ts';
import type { AcceptorInput } from '../../src/paxos/acceptor.ts';
import type { Learner } from '../../src/paxos/learner.ts';
import type { ProposerInput } from '../../src/paxos/proposer.ts';
import type { ReaderInput } from '../../src/paxos/reader.ts';
import type { TraceEvent } from '../../src/trace/events.ts';

type MethodOf<R> = { [K in keyof R]: R[K] extends (...given: never[]) => unknown ? K : never }[keyof R] &
  string;

type Step =
  | `Acceptor ${AcceptorInput<never>['type']}`
  | `Learner ${Exclude<MethodOf<Learner<never>>, 'knows'>}`
  | `Proposer ${ProposerInput<CounterTypes>['type']}`
  | `Reader ${ReaderInput<CounterTypes>['type']}`
  | `Origin ${Exclude<MethodOf<SumBatcher>, 'watermark'>}`
  | `Counter ${CounterInput['type']}`;

type Persisted = Extract<CounterEffect, { type: 'persist' }>['what'];

type Given = `persist ${Persisted}` | `send ${CounterMessage['type']}` | `reply ${CounterReply['type']}`;

export interface Row {
  /** The action of Quorate.tla, or the reason why there is none. */
  readonly action: string;
  readonly steps: readonly Step[];
  /** The messages that trigger it. */
  readonly takes: readonly CounterMessage['type'][];
  readonly gives: readonly Given[];
  readonly events: readonly TraceEvent['event'][];
}

/** Rows with an action of Quorate.tla. */
export const ACTIONS = [
  {
    action: 'OriginIncrement',
    steps: ['Counter increment', 'Origin increment'],
    takes: [],
    gives: [],
    events: [],
  },
  {
    action: 'OriginTurn',
    steps: ['Counter turn', 'Origin turn'],
    takes: [],
    gives: ['persist records', 'send submit'],
    events: ['sealed'],
  },
  {
    action: 'OriginTick',
    steps: ['Counter tick', 'Counter liveness', 'Origin tick', 'Origin liveness'],
    takes: [],
    gives: ['send submit'],
    events: ['sealed'],
  },
  {
    action: 'OriginRecord',
    steps: ['Counter tick', 'Counter liveness', 'Origin tick', 'Origin liveness'],
    takes: [],
    gives: ['persist records', 'reply recorded'],
    events: ['writing', 'flushed', 'answered'],
  },
  {
    action: 'OriginApplied',
    steps: ['Origin counted'],
    takes: ['counted'],
    gives: ['reply counted'],
    events: ['answered'],
  },
  {
    action: 'ProposerPrepare',
    steps: ['Proposer command', 'Proposer piggybackedRead', 'Proposer tick', 'Proposer liveness'],
    takes: ['submit', 'piggybackedRead'],
    gives: ['persist register', 'send prepare'],
    events: ['writing', 'flushed', 'prepare', 'promise'],
  },
  {
    action: 'ProposerPromised',
    steps: ['Proposer promise'],
    takes: ['promise'],
    gives: ['send prepare', 'send accept'],
    events: ['elected', 'accept'],
  },
  {
    action: 'ProposerSubmitted',
    steps: ['Proposer command', 'Proposer piggybackedRead', 'Proposer accepted'],
    takes: ['submit', 'piggybackedRead'],
    gives: ['send accept', 'send counted'],
    events: ['accept'],
  },
  {
    action: 'ProposerAccepted',
    steps: ['Proposer accepted', 'Learner learn', 'Origin learn', 'Reader learned'],
    takes: ['accepted'],
    gives: ['send counted', 'send piggybackedReply', 'send learn', 'send chosen', 'persist register'],
    events: ['chosen', 'counted', 'piggybackedReply', 'learned'],
  },
  {
    action: 'ProposerRejected',
    steps: ['Proposer nack', 'Proposer tick', 'Proposer liveness'],
    takes: ['nack'],
    gives: ['send submit', 'send piggybackedRead'],
    events: ['submit'],
  },
  {
    action: 'AcceptorPrepare',
    steps: ['Acceptor prepare'],
    takes: ['prepare'],
    gives: ['persist register', 'send promise'],
    events: ['writing', 'flushed', 'promise'],
  },
  {
    action: 'AcceptorAccept',
    steps: ['Acceptor accept'],
    takes: ['accept'],
    gives: ['persist register', 'send accepted'],
    events: ['writing', 'flushed', 'accepted'],
  },
  {
    action: 'LearnerNotice',
    steps: ['Learner notice', 'Origin learn', 'Reader learned'],
    takes: ['chosen'],
    gives: ['persist register', 'persist records', 'reply counted'],
    events: ['learned', 'answered'],
  },
  {
    action: 'LearnerLearn',
    steps: ['Learner learn', 'Origin learn', 'Reader learned'],
    takes: ['learn', 'piggybackedReply'],
    gives: ['persist register', 'persist records', 'reply counted'],
    events: ['learned', 'answered'],
  },
  { action: 'Flush', steps: [], takes: [], gives: [], events: ['writing', 'flushed', 'shown'] },
  {
    action: 'ReaderStart',
    steps: ['Counter read', 'Counter turn', 'Reader read', 'Reader turn'],
    takes: [],
    gives: ['send read'],
    events: ['read begun'],
  },
  {
    action: 'ReplicaReply',
    steps: ['Reader readReply'],
    takes: ['read', 'readReply'],
    gives: ['send readReply'],
    events: ['read answered'],
  },
  {
    action: 'ReaderLearn',
    steps: ['Reader readReply', 'Learner learn', 'Origin learn'],
    takes: ['readReply'],
    gives: ['send learn', 'persist register'],
    events: ['learned'],
  },
  {
    action: 'ReaderReturn',
    steps: [
      'Reader readReply',
      'Reader piggybackedReply',
      'Reader learned',
      'Reader tick',
      'Reader liveness',
    ],
    takes: ['readReply', 'piggybackedReply'],
    gives: ['reply read'],
    events: ['read finished'],
  },
  {
    action: 'Crash',
    steps: [],
    takes: [],
    gives: [],
    events: ['ended', 'started', 'loaded'],
  },
] as const satisfies readonly Row[];

/** The steps that need no action, each with the reason. */
export const NO_ACTION = [
  {
    action: 'only dispatches a message to its role',
    steps: ['Counter message'],
    takes: [],
    gives: [],
    events: [],
  },
  {
    action: 'nacks are not modeled: ProposerRejected looks at the promise',
    steps: ['Acceptor prepare', 'Acceptor accept'],
    takes: ['prepare', 'accept'],
    gives: ['send nack'],
    events: ['nack'],
  },
  {
    action: 'messages are never removed, so none is resent',
    steps: [
      'Proposer tick',
      'Proposer liveness',
      'Origin tick',
      'Origin liveness',
      'Reader tick',
      'Reader liveness',
    ],
    takes: [],
    gives: ['send prepare', 'send accept', 'send submit', 'send read'],
    events: ['prepare', 'accept', 'sealed'],
  },
  {
    action: 'a batch may reach any proposer, so none is forwarded',
    steps: [],
    takes: ['submit', 'piggybackedRead'],
    gives: ['send submit', 'send piggybackedRead'],
    events: ['submit'],
  },
  {
    action: 'a chosen notice includes its state',
    steps: [],
    takes: ['fetch'],
    gives: ['send fetch', 'send learn'],
    events: ['learn'],
  },
  {
    action: 'any step may happen at any time, so no batch needs a push',
    steps: ['Origin push'],
    takes: ['flushPending'],
    gives: ['send flushPending', 'send submit'],
    events: ['sealed'],
  },
  {
    action: 'the model has no error responses',
    steps: ['Origin increment', 'Origin tick', 'Reader tick'],
    takes: [],
    gives: ['reply rejected', 'reply unknown', 'reply no majority'],
    events: ['answered', 'read finished'],
  },
  {
    action: 'suspicion decides only where work goes; a failed node is one that takes no steps',
    steps: ['Counter liveness'],
    takes: [],
    gives: [],
    events: ['link up', 'link down', 'failed'],
  },
  {
    action: 'membership is fixed: Membership.tla models changes',
    steps: ['Counter epoch', 'Counter transfer', 'Proposer epoch', 'Reader epoch'],
    takes: ['transfer', 'transferReply'],
    gives: ['send transfer', 'send transferReply'],
    events: ['entered', 'transferReply'],
  },
  {
    action: 'Quorate.tla models only sums: spec/counter/operation.test.ts tests operations',
    steps: ['Counter operation', 'Counter transaction'],
    takes: [],
    gives: ['reply applied', 'reply operation unknown', 'reply operation rejected', 'reply key error'],
    events: [
      'operations sealed',
      'operations submitted',
      'operations applied',
      'operations answered',
      'operation read',
    ],
  },
] as const satisfies readonly Row[];

export const ROWS: readonly Row[] = [...ACTIONS, ...NO_ACTION];

type Written = (typeof ACTIONS)[number] | (typeof NO_ACTION)[number];

type Missing =
  | Exclude<Step, Written['steps'][number]>
  | Exclude<CounterMessage['type'], Written['takes'][number]>
  | Exclude<Given, Written['gives'][number]>
  | Exclude<TraceEvent['event'], Written['events'][number]>;

/** Fails to compile if anything is missing, and the error names it. */
export const IS_COMPLETE: [Missing] extends [never] ? true : { readonly missing: Missing } = true;
