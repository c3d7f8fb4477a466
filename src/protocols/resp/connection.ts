import type { Socket } from 'node:net';
import { MAX_OUTPUT_BYTES, MAX_PIPELINED } from '../../base/limits.ts';
import { receive } from '../../base/net/sockets.ts';
import type { Log } from '../../base/observe/log.ts';
import { type Gate, MAX_SINGLE_COST, type Ticket } from '../../base/overload/gate.ts';
import { type Consumer, OVERHEAD_BYTES, STRING_BYTES } from '../../base/overload/memory-budget.ts';
import { type Scheduler, TimeSlice } from '../../base/overload/scheduler.ts';
import { OVERLOADED } from '../../service/api/reasons.ts';
import type { Client } from '../../service/auth/access.ts';
import {
  type Action,
  type ActionResult,
  type ActionTarget,
  failureOf,
  hasNoScript,
  immediate,
  isOneRequest,
  type Prepared,
  replyTo,
  runActions,
  slicesOf,
} from './actions.ts';
import { prepare } from './commands.ts';
import type { CommandContext } from './definition.ts';
import { type ErrorLog, type Origin, UNPARSED } from './error-log.ts';
import { inGrantedLanes, mayJoin } from './guests.ts';
import type { Caller, Increments } from './increments.ts';
import { CommandOrder, NO_ACTIONS, type Ordered } from './order.ts';
import { Output, TOO_MANY_UNREAD } from './output.ts';
import { CommandReader, ProtocolError, SkippedCommand } from './parser.ts';
import { error, type Progress } from './reply.ts';
import { ReplyQueue, type Unanswered } from './reply-queue.ts';
import { ScriptCaller, type ScriptRunner } from './scripts/runner.ts';
import { ScriptUsage } from './scripts/usage.ts';
import { isAuthenticated } from './server-commands.ts';
import { createSession, type Session } from './session.ts';
import { abort, lateRejection, passOver } from './transactions.ts';

/** Operations in flight on one Redis connection. A command with more keys runs in several batches. */
export const MAX_OPERATIONS_IN_FLIGHT = 1_024;
/** The estimated size of one Redis connection's in-flight commands and their replies. Further commands wait. */
const MAX_IN_FLIGHT_BYTES = 524_288;
/** The node stops reading from a blocked Redis connection once it has this much unparsed input. */
const READ_AHEAD_BYTES = 16_384;
/** The unread output that a connection may have before AUTH, or when memory is short. */
const MIN_OUTPUT_BYTES = 65_536;
/**
 * The extra units of an INCR that needs a vote of its own. Shorter turns let the nodes work on different batches at the
 * same time, instead of passing one large batch around.
 */
const WORK_PER_INCREMENT = 7;
/** Idle time before TCP keepalive probes start. Idle Redis clients stay connected. */
const TCP_KEEP_ALIVE_MS = 300_000;
/** Parsing, hashing or formatting this many bytes costs about one unit of work. */
const BYTES_PER_UNIT = 128;
/** Estimated bytes of one reply to a repeated increment, before the replies are joined. */
const INTEGER_REPLY_BYTES = 64;
const SHED = failureOf(OVERLOADED);
const NO_MEMORY =
  'NOREPLICAS this node has too little memory left for such a large command; nothing was changed';

interface RespConnectionOptions extends CommandContext {
  readonly increments: Increments;
  readonly runner: ScriptRunner;
  readonly scheduler: Scheduler;
  readonly gate: Gate;
  /** Called for each command that is shed. */
  readonly onShed: (isRead: boolean) => void;
  /** Called when the connection gets its first command in flight, and when it has none left. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  readonly errors: ErrorLog;
  /** Throttled. */
  readonly log: Log;
  readonly onError: (error: unknown) => void;
}

interface WaitingCommand extends Unanswered, Caller, Ordered, Origin {
  /** Set from when its actions are known until it starts. */
  prepared: Prepared | null;
  /** The session's settings when the command arrived. Later commands may change them before it starts. */
  readonly client: Client;
  readonly readsLocally: boolean;
  ticket: Ticket | null;
}

/** Yields the same as `Work`, or null to wait until no action is in flight. */
type Steps = Generator<Progress | null, void, void>;

/** A command that is submitting its actions or doing its work. */
interface RunningCommand {
  readonly waiting: WaitingCommand;
  readonly steps: Steps;
}

/**
 * One client connection. A command waits only for earlier ones on its own counters (order.ts), unless it has `work`, like
 * SCAN, and runs alone. Replies are sent in command order.
 *
 * Unread replies don't pause the connection, because some clients write a whole pipeline before they read. They are
 * buffered up to MAX_OUTPUT_BYTES. Further commands wait, or are rejected if the client reads nothing. All other memory
 * is bounded by pausing the socket.
 */
export class RespConnection implements Consumer {
  reportedBytes = 0;
  readonly #socket: Socket;
  readonly #options: RespConnectionOptions;
  readonly #session: Session;
  readonly #reader = new CommandReader();
  readonly #output: Output;
  readonly #timeSlice: TimeSlice;
  readonly #caller: ScriptCaller;
  readonly #scriptUsage: ScriptUsage;
  /** A command that starts once all earlier ones have finished. */
  #blocked: readonly string[] | null = null;
  /** No other command starts until this one has submitted its actions and finished its work. */
  #job: RunningCommand | null = null;
  #isJobWaiting = false;
  /** The command that waits at the gate. The rest of a pipeline stays in its socket meanwhile. */
  #gated: WaitingCommand | null = null;
  /** The memory that the job's work last reported. */
  #workBytes = 0;
  readonly #replies = new ReplyQueue<WaitingCommand>({
    inspect: (waiting, reply) => this.#options.errors.inspect(this.#session, waiting, reply),
    write: (replies) => this.#write(replies),
  });
  readonly #order = new CommandOrder(this.#replies.commands, mayJoin);
  /** The token of the commands in flight. */
  #client: Client | null = null;
  #actionsInFlight = 0;
  /** The parser's position after the last command that was accepted. */
  #position = 0;
  /** No later command is parsed until this one's script and key are known. */
  #isLookingUp = false;
  /** A command whose lookup has finished. */
  #found: { readonly waiting: WaitingCommand; readonly prepared: Prepared } | null = null;
  /** The client has half-closed the connection. The commands that it already sent still run. */
  #isHalfClosed = false;
  /** No more commands are accepted. */
  #hasEnded = false;

  constructor(socket: Socket, options: RespConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#session = createSession(options.access.anonymous, socket);
    this.#caller = new ScriptCaller(this.#session.id, () => this.#checkMemory());
    this.#scriptUsage = new ScriptUsage(options.memory);
    this.#output = new Output(socket, () => this.#serve());
    this.#timeSlice = new TimeSlice(options.scheduler, () => this.#serve());
    options.memory.add(this);
    options.totals.connections += 1;
    socket.setNoDelay(true).setKeepAlive(true, TCP_KEEP_ALIVE_MS);
    receive(socket, (bytes) => {
      if (this.#hasEnded) return;
      this.#replies.isBatch = !this.isBusy;
      this.#reader.push(bytes.toString('latin1'));
      this.#serve();
    });
    socket.on('end', () => {
      this.#isHalfClosed = true;
      this.#serve();
    });
    socket.on('close', () => {
      this.#output.discard();
      for (const waiting of this.#replies.commands) waiting.reply &&= '';
      // A DEL or EXEC that has started still submits its remaining actions.
      if (this.#job?.waiting.actions[0]?.type === 'read') this.#dropJob();
      this.end();
    });
    // Errors need no handling, because `close` always follows.
    socket.on('error', () => {});
  }

  get client(): Client | null {
    return isAuthenticated(this.#session) ? this.#session.client : null;
  }

  /** The API with the allowances of `client`. */
  #target(client: Client): ActionTarget {
    const { service, runner } = this.#options;
    const runScripts: ActionTarget['runScripts'] = (counter, steps, done) => {
      const finish: typeof done = (outcome) => {
        done(outcome);
        // A script's reply can be large, and may have to wait for an earlier one.
        this.#checkMemory();
      };
      runner.submit({ caller: this.#caller, client, counter, steps, done: finish });
    };
    return { execute: client.limit(this.#options), service, runScripts };
  }

  get isBusy(): boolean {
    return this.#replies.commands.length > 0;
  }

  /** Accepts no more commands, and closes the connection once all replies are written. */
  readonly end = (): void => {
    this.#stopReading();
    this.#serve();
  };

  shed(): number {
    this.#reader.shed(NO_MEMORY);
    abort(this.#session.transaction, 'a lack of memory');
    return this.#bytes();
  }

  evict(): void {
    const socket = this.#socket;
    const address = `${socket.remoteAddress}:${socket.remotePort}`;
    const eviction = { address, token: this.client?.name || undefined, bytes: this.#bytes() };
    if (!socket.destroyed) this.#options.log('warn', 'redis memory limit exceeded', eviction);
    this.#options.memory.delete(this);
    this.#caller.isEvicted = true;
    this.#stopReading();
    this.#dropJob();
    this.#output.discard();
    socket.destroy();
  }

  #stopReading(): void {
    this.#hasEnded = true;
    this.#reader.clear();
    this.#blocked = null;
    this.#session.transaction = null;
  }

  #dropJob(): void {
    if (this.#job !== null) this.#release(this.#job.waiting);
    if (this.#gated !== null) this.#release(this.#gated);
    this.#gated = null;
    this.#job = null;
    this.#isJobWaiting = false;
    this.#timeSlice.cancel();
  }

  /** Does as much work as the limits allow. Called whenever one of them may have been lifted. */
  #serve(): void {
    while (this.#hasWork() && this.#timeSlice.isAvailable()) {
      try {
        this.#step();
      } catch (thrown) {
        this.#fail(this.#job?.waiting ?? this.#expect(UNPARSED), thrown);
      }
    }
    const reader = this.#reader;
    if (reader.unread > READ_AHEAD_BYTES && reader.hasInput) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
    this.#replies.collect();
    this.#checkMemory();
    if (this.isBusy || this.#timeSlice.isQueued || !(this.#hasEnded || this.#isHalfClosed)) return;
    // Commands that wait for the client to read still get their replies.
    if (this.#blocked !== null || reader.hasInput) return;
    this.#stopReading();
    if (!this.#socket.destroyed) this.#output.end();
  }

  #hasWork(): boolean {
    if (this.#job !== null) return !this.#isJobWaiting;
    if (this.#gated !== null) return this.#gated.ticket?.state !== 'waiting';
    if (this.#order.hasReady || this.#found !== null) return !this.#socket.destroyed;
    if (this.#hasEnded || this.#isLookingUp) return false;
    if (this.#blocked === null && !this.#reader.hasInput) return false;
    // Rejections bypass the queue of replies, so that must be empty first.
    if (this.#hasTooManyUnread())
      return !this.isBusy && (this.#output.isRejecting || this.#output.hasStalled());
    if (this.#blocked !== null) return !this.isBusy;
    return this.#order.size < MAX_PIPELINED && this.#replies.commandBytes < MAX_IN_FLIGHT_BYTES;
  }

  /** The limit shrinks with the memory that is left, so that many such clients don't exhaust it together. */
  #hasTooManyUnread(): boolean {
    const { bytes, isRejecting } = this.#output;
    if (isRejecting || bytes <= MIN_OUTPUT_BYTES) return isRejecting;
    return this.client === null || bytes > MAX_OUTPUT_BYTES || !this.#options.memory.hasRoomFor(bytes);
  }

  #step(): void {
    if (this.#job !== null) this.#resume(this.#job);
    else if (this.#gated !== null || this.#order.hasReady) this.#startNext();
    else if (this.#found === null) this.#parseNext();
    else {
      const { waiting, prepared } = this.#found;
      this.#found = null;
      this.#dispatch(waiting, prepared);
    }
  }

  /** Replies to a command with an error, and ends the connection after the commands that it has already accepted. */
  #fail(waiting: WaitingCommand, thrown: unknown): void {
    if (!(thrown instanceof ProtocolError)) this.#options.onError(thrown);
    waiting.reply = error(`ERR ${thrown instanceof ProtocolError ? thrown.message : 'internal error'}`);
    if (this.#job?.waiting === waiting) this.#dropJob();
    this.#stopReading();
    this.#finish(waiting);
  }

  #bytes(): number {
    const queued = this.#session.transaction?.bytes ?? 0;
    const blocked =
      this.#blocked === null
        ? 0
        : this.#reader.consumed - this.#position + STRING_BYTES * this.#blocked.length;
    const replies = this.#caller.bytes + this.#replies.bytes + this.#output.bytes;
    return this.#reader.bytes + blocked + queued + this.#workBytes + replies;
  }

  #checkMemory(): void {
    const { memory } = this.#options;
    const isFinished =
      (this.#job ?? this.#gated) === null && this.#actionsInFlight === 0 && !this.#isLookingUp;
    this.#scriptUsage.report(isFinished ? 0 : this.#replies.commandBytes, this.#socket.destroyed);
    if (this.#socket.destroyed && isFinished) memory.delete(this);
    else memory.report(this, this.#bytes());
  }

  #parseNext(): void {
    const reader = this.#reader;
    const before = reader.consumed;
    const args = this.#blocked ?? reader.next(isAuthenticated(this.#session));
    this.#blocked = null;
    if (args === null) return;
    const words = args instanceof SkippedCommand ? [''] : args;
    this.#timeSlice.spend(1 + (words.length >> 2) + Math.floor((reader.consumed - before) / BYTES_PER_UNIT));
    if (words.length === 0) return;
    if (this.#hasTooManyUnread()) this.#rejectUnread(words);
    else this.#accept(args, words);
  }

  #rejectUnread(args: readonly string[]): void {
    passOver(args, this.#session);
    this.#position = this.#reader.consumed;
    if (!this.#output.isRejecting) this.#options.errors.inspect(this.#session, UNPARSED, TOO_MANY_UNREAD);
    this.#output.reject();
  }

  /** `args` stands in for a `command` that was skipped. */
  #accept(command: readonly string[] | SkippedCommand, args: readonly string[]): void {
    const { transaction } = this.#session;
    const prepared = prepare(command, this.#session, this.#options);
    const { actions } = prepared;
    const isIncrement = actions[0]?.type === 'increment';
    this.#replies.isBatch &&= isIncrement;
    this.#timeSlice.spend(actions.length >> 2);
    // A node preserves the order only among the requests of one token.
    const client = actions.length > 0 || prepared.lookUp !== undefined ? this.#session.client : this.#client;
    const mayOvertake = client !== this.#client && this.#order.size > 0;
    if (mayOvertake || (this.isBusy && prepared.work !== undefined)) {
      // A waiting EXEC is prepared again later, and needs its transaction.
      this.#session.transaction = transaction;
      this.#blocked = args;
      return;
    }
    this.#client = client;
    const hasScript = prepared.lookUp !== undefined || !hasNoScript(actions);
    if (hasScript) this.#scriptUsage.setToken((this.#session.client as Client).name);
    else if (!this.isBusy) this.#scriptUsage.setToken(null);
    // An increment is submitted together with any identical ones that directly follow it. Under a policy, each
    // is an operation of its own, so each must count toward MAX_PIPELINED.
    const mayRepeat = isIncrement && this.#options.service.policyOf((actions[0] as Action).counter) === null;
    const origin = { name: args[0] as string, isExec: prepared.commands !== undefined, hasScript };
    const waiting = this.#expect(origin, mayRepeat ? 1 + this.#reader.skipRepeats() : 1);
    this.#options.totals.commands += waiting.count;
    // EXEC takes over the memory of its transaction.
    const queued = this.#session.transaction === null ? transaction?.bytes : undefined;
    if (isIncrement) this.#replies.charge(waiting, INTEGER_REPLY_BYTES * waiting.count);
    else
      this.#replies.charge(waiting, queued ?? OVERHEAD_BYTES * actions.length + STRING_BYTES * args.length);
    this.#dispatch(waiting, this.#ifMemoryAllows(waiting, prepared));
    if (this.#session.isOver) this.#stopReading();
  }

  /** Once a command has started, its memory can only be freed by closing the connection. */
  #ifMemoryAllows(waiting: WaitingCommand, prepared: Prepared): Prepared {
    if (waiting.bytes <= MAX_IN_FLIGHT_BYTES || prepared.actions.length <= 1) return prepared;
    if (this.#options.memory.hasRoomFor(this.#bytes() - this.reportedBytes)) return prepared;
    this.#replies.charge(waiting, OVERHEAD_BYTES - waiting.bytes);
    return immediate(error(NO_MEMORY));
  }

  #dispatch(waiting: WaitingCommand, prepared: Prepared): void {
    const { actions, lookUp, work } = prepared;
    try {
      if (lookUp !== undefined) this.#lookUp(waiting, lookUp(this.#target(waiting.client)));
      else if (actions.length === 0 && work === undefined)
        this.#replyImmediately(waiting, replyTo(prepared, []));
      else {
        waiting.prepared = prepared;
        if (work !== undefined || this.#order.add(waiting, actions)) this.#start(waiting);
      }
    } catch (thrown) {
      this.#fail(waiting, thrown);
    }
  }

  #replyImmediately(waiting: WaitingCommand, reply: string): void {
    waiting.reply = reply;
    this.#replies.charge(waiting, reply.length);
    this.#timeSlice.spend(1 + Math.floor(reply.length / BYTES_PER_UNIT));
  }

  #lookUp(waiting: WaitingCommand, found: Promise<Prepared>): void {
    this.#isLookingUp = true;
    const resume = (prepared: Prepared | null) => {
      this.#isLookingUp = false;
      this.#found = prepared && { waiting, prepared };
      this.#serve();
    };
    found.then(resume, (thrown) => {
      this.#fail(waiting, thrown);
      resume(null);
    });
  }

  #startNext(): void {
    const waiting = this.#gated ?? this.#order.next();
    this.#gated = null;
    try {
      if (!this.#rejectsLate(waiting, waiting.prepared as Prepared)) this.#start(waiting);
    } catch (thrown) {
      this.#fail(waiting, thrown);
    }
  }

  /** Replies with an error if a command that had to wait is no longer allowed. */
  #rejectsLate(waiting: WaitingCommand, prepared: Prepared): boolean {
    const reply = lateRejection(waiting.client, prepared, this.#options.service);
    if (reply === null) return false;
    this.#replyImmediately(waiting, reply.repeat(waiting.count));
    this.#finish(waiting);
    return true;
  }

  #start(waiting: WaitingCommand): void {
    const requested = waiting.prepared as Prepared;
    if (!this.#passesGate(waiting, requested)) return;
    const prepared = inGrantedLanes(requested, waiting);
    const { actions, work } = prepared;
    const first = actions[0];
    waiting.prepared = null;
    if (first?.type === 'increment') {
      const isMerged = this.#options.increments.add(waiting.client, first, waiting);
      this.#timeSlice.spend((waiting.count >> 4) + (isMerged ? 0 : WORK_PER_INCREMENT));
      return;
    }
    // This connection's earlier increments must reach their counters first.
    if (actions.some(({ type }) => type === 'operation')) this.#options.increments.flush();
    const hasRoom = this.#hasRoomFor(actions.length);
    if (work === undefined && isOneRequest(actions) && hasRoom) this.#executeAtOnce(prepared, waiting);
    else this.#job = { waiting, steps: this.#execute(prepared, waiting, requested) };
  }

  /** False if the command waits or was shed. A transaction is shed as a whole. */
  #passesGate(waiting: WaitingCommand, prepared: Prepared): boolean {
    const { actions } = prepared;
    const { gate, onShed } = this.#options;
    const isRead = areReads(actions);
    if (actions.length === 0 || (isRead && waiting.readsLocally)) return true;
    const cost = Math.min(actions.length, MAX_OPERATIONS_IN_FLIGHT);
    const isSingle = cost <= MAX_SINGLE_COST && this.#order.size <= 1 && !this.#reader.hasInput;
    const kind = isSingle ? 'single' : 'pipeline';
    waiting.ticket ??= gate.enter(waiting.client, kind, cost, this.#socket, this.#onDecided);
    if (waiting.ticket.state === 'waiting') this.#gated = waiting;
    if (waiting.ticket.state !== 'shed') return this.#gated === null;
    for (let count = 0; count < waiting.count; count += 1) onShed(isRead);
    const reply = replyTo(prepared, new Array<ActionResult>(actions.length).fill(SHED));
    this.#replyImmediately(waiting, reply.repeat(waiting.count));
    this.#finish(waiting);
    return false;
  }

  /** This isn't deferred, so that the next command is back at the gate before other connections have taken all the room. */
  readonly #onDecided = () => this.#serve();

  #hasRoomFor(actions: number): boolean {
    return this.#actionsInFlight === 0 || this.#actionsInFlight + actions <= MAX_OPERATIONS_IN_FLIGHT;
  }

  /** Most commands take only one step, and a job would cost more than that step. */
  #executeAtOnce(prepared: Prepared, waiting: WaitingCommand): void {
    const { actions } = prepared;
    if (actions.length > 1) this.#timeSlice.spend(actions.length);
    try {
      this.#submit(waiting, actions, (results) => this.#complete(waiting, replyTo(prepared, results)));
    } catch (thrown) {
      this.#fail(waiting, thrown);
    }
  }

  *#execute(prepared: Prepared, waiting: WaitingCommand, requested: Prepared): Steps {
    const { actions, work } = prepared;
    const all = new Array<ActionResult>(actions.length);
    let missing = actions.length;
    const settle = (count: number) => {
      missing -= count;
      if (missing > 0) return;
      if (work === undefined) this.#complete(waiting, replyTo(prepared, all));
      else this.#release(waiting);
    };
    for (const indexes of missing > 0 ? slicesOf(actions) : []) {
      if (!this.#hasRoomFor(indexes.length)) {
        yield null;
        // Once the first slice has been submitted, the others must follow.
        if (indexes[0] === 0 && this.#rejectsLate(waiting, requested)) return;
      }
      const slice = indexes.map((index) => actions[index] as Action);
      this.#submit(waiting, slice, (results) => {
        for (const [at, result] of results.entries()) all[indexes[at] as number] = result;
        settle(indexes.length);
      });
      if (actions.length > 1) yield indexes.length;
    }
    if (work === undefined) return;
    if (missing > 0) yield null;
    for (const progress of work(all)) {
      if (this.#socket.destroyed) break;
      yield progress;
    }
    waiting.reply = '';
  }

  /** Runs some of a command's actions, and accounts for them and for the memory of their replies. */
  #submit(
    waiting: WaitingCommand,
    actions: readonly Action[],
    done: (results: readonly ActionResult[]) => void,
  ): void {
    this.#actionsInFlight += actions.length;
    runActions(this.#target(waiting.client), actions, waiting.readsLocally, (all) => {
      const results = this.#socket.destroyed
        ? all.map((result, at) => (actions[at]?.type === 'script' ? { ...result, reply: '' } : result))
        : all;
      for (const { reply } of results) this.#replies.charge(waiting, reply.length);
      done(results);
      this.#onActionsDone(actions.length);
      // A script's reply can be far larger than its command, and may have to wait for earlier replies.
      if (this.#replies.commandBytes > 2 * MAX_IN_FLIGHT_BYTES) this.#checkMemory();
    });
  }

  #complete(waiting: WaitingCommand, reply: string): void {
    waiting.reply = reply;
    this.#finish(waiting);
  }

  #resume({ waiting, steps }: RunningCommand): void {
    const { done, value } = steps.next();
    if (done) {
      this.#job = null;
      this.#workBytes = 0;
    } else if (value === null) this.#isJobWaiting = true;
    else if (typeof value === 'number') this.#timeSlice.spend(value);
    else if (typeof value === 'object') this.#workBytes = value.bytes;
    else {
      this.#replies.append(waiting, value);
      this.#timeSlice.spend(1 + Math.floor(value.length / BYTES_PER_UNIT));
    }
  }

  #onActionsDone(count: number): void {
    this.#actionsInFlight -= count;
    if (this.#socket.destroyed) this.#checkMemory();
    if (this.#actionsInFlight > 0 || !this.#isJobWaiting) return;
    this.#isJobWaiting = false;
    queueMicrotask(() => this.#serve());
  }

  #expect({ name, isExec, hasScript }: Origin, count = 1): WaitingCommand {
    const { client, readsLocally, transaction } = this.#session;
    const waiting: WaitingCommand = {
      name,
      isExec,
      hasScript,
      reply: null,
      count,
      onReply: this.#finish,
      actions: NO_ACTIONS,
      claims: null,
      missing: 0,
      bytes: 0,
      prepared: null,
      // A command that needs a client is rejected without one.
      client: client as Client,
      readsLocally,
      isQueued: transaction !== null,
      ticket: null,
    };
    const { consumed } = this.#reader;
    this.#replies.charge(waiting, OVERHEAD_BYTES + consumed - this.#position);
    this.#position = consumed;
    if (this.#replies.commands.push(waiting) === 1) this.#options.busy(this.#socket);
    return waiting;
  }

  #release(waiting: WaitingCommand): void {
    if (waiting.ticket !== null) this.#options.gate.leave(waiting.ticket);
  }

  readonly #finish = (caller: Caller): void => {
    const waiting = caller as WaitingCommand;
    this.#release(waiting);
    const hadReady = this.#order.hasReady;
    this.#order.finish(waiting);
    // Defer this, because the engine may be in the middle of delivering results.
    if (!hadReady && this.#order.hasReady) queueMicrotask(() => this.#serve());
    this.#replies.collect();
  };

  #write(replies: string): void {
    if (replies !== '' && !this.#socket.destroyed) this.#output.write(replies);
    if (!this.isBusy) this.#options.idle(this.#socket);
    this.#serve();
  }
}

function areReads(actions: readonly Action[]): boolean {
  return actions.every(({ type }) => type === 'read');
}
