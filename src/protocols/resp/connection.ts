import type { Socket } from 'node:net';
import { MAX_OUTPUT_BYTES, MAX_PIPELINED } from '../../base/limits.ts';
import { receive } from '../../base/net/sockets.ts';
import type { Log } from '../../base/observe/log.ts';
import { type Consumer, OVERHEAD_BYTES, STRING_BYTES } from '../../base/overload/memory-budget.ts';
import { type Scheduler, TimeSlice } from '../../base/overload/scheduler.ts';
import type { Client } from '../../service/auth/access.ts';
import { type Action, hasNoScript, immediate, type PreparedCommand } from './actions.ts';
import { prepare } from './commands.ts';
import { type ErrorLog, UNPARSED } from './error-log.ts';
import {
  BYTES_PER_UNIT,
  CommandExecutor,
  type ExecutorOptions,
  MAX_IN_FLIGHT_BYTES,
  type WaitingCommand,
} from './executor.ts';
import { NO_ACTIONS } from './order.ts';
import { Output, TOO_MANY_UNREAD } from './output.ts';
import { CommandReader, SkippedCommand } from './parser.ts';
import { error } from './reply.ts';
import { ReplyQueue } from './reply-queue.ts';
import { ScriptCaller } from './scripts/runner.ts';
import { ScriptUsage } from './scripts/usage.ts';
import { isAuthenticated } from './server-commands.ts';
import { createSession, type Session } from './session.ts';
import { abort, passOver } from './transactions.ts';

/** The node stops reading from a blocked Redis connection once it has this much unparsed input. */
const READ_AHEAD_BYTES = 16_384;
/** The unread output that a connection may have before AUTH, or when memory is short. */
const MIN_OUTPUT_BYTES = 65_536;
/** Idle time before TCP keepalive probes start. Idle Redis clients stay connected. */
const TCP_KEEP_ALIVE_MS = 300_000;
/** Estimated bytes of one reply to a repeated increment, before the replies are joined. */
const INTEGER_REPLY_BYTES = 64;
const NO_MEMORY =
  'NOREPLICAS this node has too little memory left for such a large command; nothing was changed';

interface RespConnectionOptions extends ExecutorOptions {
  readonly scheduler: Scheduler;
  /** Called when the connection gets its first command in flight, and when it has none left. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  readonly errors: ErrorLog;
  /** Throttled. */
  readonly log: Log;
}

/**
 * One client connection. It reads commands, hands them to its executor, and sends their replies in command order.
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
  readonly #executor: CommandExecutor;
  /** A command that starts once all earlier ones have finished. */
  #blocked: readonly string[] | null = null;
  readonly #replies: ReplyQueue<WaitingCommand>;
  /** The token of the commands in flight. */
  #client: Client | null = null;
  /** The parser's position after the last command that was accepted. */
  #position = 0;
  /** The client has half-closed the connection. The commands that it already sent still run. */
  #isHalfClosed = false;
  /** No more commands are accepted. */
  #hasEnded = false;

  constructor(socket: Socket, options: RespConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    const { clock } = options.service;
    this.#session = createSession(options.access.anonymous, socket, clock.monotonic());
    this.#replies = new ReplyQueue({
      clock,
      inspect: (waiting, reply) => options.errors.inspect(this.#session, waiting, reply),
      write: (replies) => this.#write(replies),
    });
    const [serve, checkMemory] = [() => this.#serve(), () => this.#checkMemory()];
    this.#caller = new ScriptCaller(this.#session.id, checkMemory);
    this.#scriptUsage = new ScriptUsage(options.memory);
    this.#output = new Output(socket, clock, serve);
    this.#timeSlice = new TimeSlice(options.scheduler, serve);
    this.#executor = new CommandExecutor(options, {
      socket,
      replies: this.#replies,
      timeSlice: this.#timeSlice,
      caller: this.#caller,
      reader: this.#reader,
      serve,
      checkMemory,
      stopReading: () => this.#stopReading(),
    });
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
      if (this.#executor.running?.actions[0]?.type === 'read') this.#executor.dropJob();
      this.end();
    });
    // Errors need no handling, because `close` always follows.
    socket.on('error', () => {});
  }

  get client(): Client | null {
    return isAuthenticated(this.#session) ? this.#session.client : null;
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
    this.#executor.dropJob();
    this.#output.discard();
    socket.destroy();
  }

  #stopReading(): void {
    this.#hasEnded = true;
    this.#reader.clear();
    this.#blocked = null;
    this.#session.transaction = null;
  }

  /** Does as much work as the limits allow. Called whenever one of them may have been lifted. */
  #serve(): void {
    while (this.#hasWork() && this.#timeSlice.isAvailable()) {
      try {
        if (this.#executor.hasNext) this.#executor.step();
        else this.#parseNext();
      } catch (thrown) {
        this.#executor.fail(this.#executor.running ?? this.#expect(), thrown);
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
    if (this.#executor.hasNext) return this.#executor.canStep;
    if (this.#hasEnded || this.#executor.isLookingUp) return false;
    if (this.#blocked === null && !this.#reader.hasInput) return false;
    // Rejections bypass the queue of replies, so that must be empty first.
    if (this.#hasTooManyUnread())
      return !this.isBusy && (this.#output.isRejecting || this.#output.hasStalled());
    if (this.#blocked !== null) return !this.isBusy;
    return this.#executor.size < MAX_PIPELINED && this.#replies.commandBytes < MAX_IN_FLIGHT_BYTES;
  }

  /** The limit shrinks with the memory that is left, so that many such clients don't exhaust it together. */
  #hasTooManyUnread(): boolean {
    const { bytes, isRejecting } = this.#output;
    if (isRejecting || bytes <= MIN_OUTPUT_BYTES) return isRejecting;
    return this.client === null || bytes > MAX_OUTPUT_BYTES || !this.#options.memory.hasRoomFor(bytes);
  }

  #bytes(): number {
    const queued = this.#session.transaction?.bytes ?? 0;
    const blocked =
      this.#blocked === null
        ? 0
        : this.#reader.consumed - this.#position + STRING_BYTES * this.#blocked.length;
    const replies = this.#caller.bytes + this.#replies.bytes + this.#output.bytes;
    return this.#reader.bytes + blocked + queued + this.#executor.workBytes + replies;
  }

  #checkMemory(): void {
    const { memory } = this.#options;
    const { isFinished } = this.#executor;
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
    const mayOvertake = client !== this.#client && this.#executor.size > 0;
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
    const mayRepeat =
      isIncrement &&
      this.#reader.mayRepeat &&
      this.#options.service.policyOf((actions[0] as Action).counter) === null;
    const count = mayRepeat ? 1 + this.#reader.skipRepeats() : 1;
    const waiting = this.#expect(args[0] as string, prepared.commands !== undefined, hasScript, count);
    this.#options.totals.commands += waiting.count;
    // EXEC takes over the memory of its transaction.
    const queued = this.#session.transaction === null ? transaction?.bytes : undefined;
    if (isIncrement) this.#replies.charge(waiting, INTEGER_REPLY_BYTES * waiting.count);
    else
      this.#replies.charge(waiting, queued ?? OVERHEAD_BYTES * actions.length + STRING_BYTES * args.length);
    this.#executor.dispatch(waiting, this.#ifMemoryAllows(waiting, prepared));
    if (this.#session.isOver) this.#stopReading();
  }

  /** Once a command has started, its memory can only be freed by closing the connection. */
  #ifMemoryAllows(waiting: WaitingCommand, prepared: PreparedCommand): PreparedCommand {
    if (waiting.bytes <= MAX_IN_FLIGHT_BYTES || prepared.actions.length <= 1) return prepared;
    if (this.#options.memory.hasRoomFor(this.#bytes() - this.reportedBytes)) return prepared;
    this.#replies.charge(waiting, OVERHEAD_BYTES - waiting.bytes);
    return immediate(error(NO_MEMORY));
  }

  /** Queues a command for its reply. The defaults are for one that couldn't be parsed. */
  #expect(name = '', isExec = false, hasScript = false, count = 1): WaitingCommand {
    const { client, readsLocally, transaction } = this.#session;
    const waiting: WaitingCommand = {
      name,
      isExec,
      hasScript,
      reply: null,
      count,
      onReply: this.#executor.finish,
      nextCaller: null,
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

  #write(replies: string): void {
    if (replies !== '' && !this.#socket.destroyed) this.#output.write(replies);
    if (!this.isBusy) this.#options.idle(this.#socket);
    this.#serve();
  }
}
