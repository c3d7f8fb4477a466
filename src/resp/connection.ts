import type { Socket } from 'node:net';
import type { Client } from '../auth/access.ts';
import {
  MAX_IN_FLIGHT_BYTES,
  MAX_OPERATIONS_IN_FLIGHT,
  MAX_OUTPUT_BYTES,
  MAX_PIPELINED,
  MAX_UNAUTHENTICATED_OUTPUT_BYTES,
  READ_AHEAD_BYTES,
  TCP_KEEP_ALIVE_MS,
  WORK_PER_INCREMENT,
} from '../limits.ts';
import { Quota, type Scheduler } from '../net/scheduler.ts';
import { receive } from '../net/sockets.ts';
import {
  type Action,
  type ActionResult,
  hasNoScript,
  type Prepared,
  replyTo,
  runActions,
  slicesOf,
  type Target,
} from './actions.ts';
import { prepare } from './commands.ts';
import type { Caller, Increments } from './increments.ts';
import { type Consumer, OVERHEAD_BYTES, STRING_BYTES } from './memory.ts';
import { Output } from './output.ts';
import { CommandReader, ProtocolError } from './parser.ts';
import { error, type Progress } from './reply.ts';
import { ScriptCaller, type ScriptRunner } from './scripts/runner.ts';
import { type CommandContext, isAuthenticated } from './server-commands.ts';
import { createSession, type Session } from './session.ts';

/** Parsing, hashing or formatting this many bytes costs about one unit of work. */
const BYTES_PER_UNIT = 128;
/** How long a reply waits to be written together with later ones. A write costs about as much as an increment. */
const MAX_REPLY_DELAY_MS = 10;
/** Estimated bytes of one reply to a repeated increment, before the replies are joined. */
const INTEGER_REPLY_BYTES = 64;

/**
 * Why the node closed a connection: its unread replies exceeded the `output` limit, or all connections exceeded the
 * `total` one.
 */
export interface Eviction {
  readonly limit: 'output' | 'total';
  readonly address: string;
  /** The name of the client's token, if it has one. */
  readonly token: string | undefined;
  readonly bytes: number;
}

interface ConnectionOptions extends CommandContext {
  readonly increments: Increments;
  readonly runner: ScriptRunner;
  readonly scheduler: Scheduler;
  /** Called when the connection gets its first command in flight, and when it has none left. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  readonly onEviction: (eviction: Eviction) => void;
  readonly onError: (error: unknown) => void;
}

/** A command in flight. `reply` is null until it is known. */
interface Waiting extends Caller {
  /** The idempotency key of the command, with its counter. */
  readonly key: string | null;
  /** The command's share of `#inFlightBytes`. */
  bytes: number;
}

type Kind = 'read' | 'write' | 'keyed write' | 'script';

function kindOf(action: Action): Kind {
  if (action.type === 'read' || action.type === 'script') return action.type;
  return action.type === 'operation' && action.operation.key ? 'keyed write' : 'write';
}

/** A command in progress. It yields the same as `Work`, or null to wait until no action is in flight. */
type Job = Generator<Progress | null, void, void>;

/**
 * One client connection. Replies are sent in command order. Consecutive writes are in flight together, and so are
 * consecutive reads, consecutive writes with idempotency keys, and consecutive scripts. A command of another of these kinds waits for all
 * earlier ones, because a node preserves order only within each kind.
 *
 * Unread replies don't pause the connection, because some clients write a whole pipeline before they read. They are
 * buffered up to MAX_OUTPUT_BYTES. All other memory is bounded by pausing the socket.
 */
export class Connection implements Consumer {
  reportedBytes = 0;
  readonly #socket: Socket;
  readonly #options: ConnectionOptions;
  readonly #session: Session;
  readonly #reader = new CommandReader();
  readonly #output: Output;
  readonly #quota: Quota;
  readonly #caller: ScriptCaller;
  /** A command that starts once all earlier ones have finished. */
  #blocked: readonly string[] | null = null;
  /** No later command starts until this one has submitted its actions and finished its work. */
  #job: Job | null = null;
  #isJobWaiting = false;
  /** The memory that the job's work last reported. */
  #workBytes = 0;
  #waiting: Waiting[] = [];
  /** How many entries of `#waiting` have been moved to `#replies`. */
  #collected = 0;
  #actionsInFlight = 0;
  /** Estimated memory of `#waiting`. It includes all input since the oldest command, since arguments reference it. */
  #inFlightBytes = 0;
  /** The parser's position after the last command that was started. */
  #position = 0;
  /** The kind of the commands in flight. */
  #kind: Kind = 'read';
  /** The token of the scripts in flight, if any, and the bytes that were reported as orphaned for it. */
  #scriptToken: string | null = null;
  #orphanedBytes = 0;
  #replies = '';
  /** Whether a microtask is about to write `#replies` or to start `#timer`. */
  #isWriteScheduled = false;
  #timer: NodeJS.Timeout | null = null;
  /** The client has half-closed the connection. The commands that it already sent still run. */
  #isHalfClosed = false;
  /** No more commands will start. */
  #hasEnded = false;

  constructor(socket: Socket, options: ConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#session = createSession(options.access.anonymous, socket);
    this.#caller = new ScriptCaller(this.#session.id, () => this.#checkMemory());
    this.#output = new Output(socket, () => this.#checkMemory());
    this.#quota = new Quota(options.scheduler, () => this.#serve());
    options.memory.add(this);
    socket.setNoDelay(true).setKeepAlive(true, TCP_KEEP_ALIVE_MS);
    receive(socket, (bytes) => {
      if (this.#hasEnded) return;
      this.#reader.push(bytes.toString('latin1'));
      this.#serve();
    });
    socket.on('end', () => {
      this.#isHalfClosed = true;
      this.#serve();
    });
    socket.on('close', () => {
      this.#output.discard();
      for (const waiting of this.#waiting) waiting.reply &&= '';
      // A DEL or EXEC that has started still submits its remaining actions.
      if (this.#kind === 'read') this.#dropJob();
      this.end();
    });
    // Errors need no handling, because `close` always follows.
    socket.on('error', () => {});
  }

  get client(): Client | null {
    return isAuthenticated(this.#session) ? this.#session.client : null;
  }

  /** The API with the quotas of this connection's token. */
  #target(): Target {
    const { execute, service } = this.#options;
    return {
      execute: this.#session.client?.limit(this.#options) ?? execute,
      service,
      runScripts: this.#runScripts,
    };
  }

  readonly #runScripts: Target['runScripts'] = (counter, steps, done) => {
    const client = this.#session.client as Client;
    const finish: typeof done = (outcome) => {
      done(outcome);
      // A script's reply can be large, and may have to wait for an earlier one.
      this.#checkMemory();
    };
    this.#options.runner.submit({ caller: this.#caller, client, counter, steps, done: finish });
  };

  get isBusy(): boolean {
    return this.#waiting.length > 0;
  }

  /** Starts no more commands, and closes the connection once all replies are written. */
  readonly end = (): void => {
    this.#stopReading();
    this.#serve();
  };

  evict(limit: Eviction['limit'] = 'total'): void {
    const socket = this.#socket;
    const address = `${socket.remoteAddress}:${socket.remotePort}`;
    const eviction = { limit, address, token: this.client?.name || undefined, bytes: this.#bytes };
    if (!socket.destroyed) this.#options.onEviction(eviction);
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
    this.#job = null;
    this.#quota.cancel();
  }

  /** Does as much work as the limits allow. Called whenever one of them may have been lifted. */
  #serve(): void {
    try {
      while (this.#hasWork() && this.#quota.isAvailable()) {
        if (this.#job === null) this.#startNext();
        else this.#resume(this.#job);
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
    const reader = this.#reader;
    if (reader.unread > READ_AHEAD_BYTES && reader.hasInput) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
    this.#reply();
    this.#checkMemory();
    if (this.isBusy || this.#quota.isQueued || !(this.#hasEnded || this.#isHalfClosed)) return;
    this.#stopReading();
    if (!this.#socket.destroyed) this.#output.end();
  }

  #hasWork(): boolean {
    if (this.#job !== null) return !this.#isJobWaiting;
    if (this.#hasEnded) return false;
    if (this.#blocked !== null) return !this.isBusy;
    const isFull = this.#waiting.length >= MAX_PIPELINED || this.#inFlightBytes >= MAX_IN_FLIGHT_BYTES;
    return !isFull && this.#reader.hasInput;
  }

  #fail(thrown: unknown): void {
    if (!(thrown instanceof ProtocolError)) this.#options.onError(thrown);
    const waiting = (this.#job === null ? undefined : this.#waiting.at(-1)) ?? this.#expect();
    waiting.reply = error(`ERR ${thrown instanceof ProtocolError ? thrown.message : 'internal error'}`);
    this.#dropJob();
    this.#stopReading();
  }

  get #bytes(): number {
    const queued = this.#session.transaction?.bytes ?? 0;
    const blocked =
      this.#blocked === null
        ? 0
        : this.#reader.consumed - this.#position + STRING_BYTES * this.#blocked.length;
    const replies = this.#caller.bytes + this.#replies.length + this.#output.bytes;
    return this.#reader.bytes + blocked + queued + this.#inFlightBytes + this.#workBytes + replies;
  }

  #checkMemory(): void {
    const { memory } = this.#options;
    const limit = this.client === null ? MAX_UNAUTHENTICATED_OUTPUT_BYTES : MAX_OUTPUT_BYTES;
    const isFinished = this.#job === null && this.#actionsInFlight === 0;
    if (this.#socket.destroyed) this.#reportOrphaned(isFinished ? 0 : this.#inFlightBytes);
    if (this.#socket.destroyed && isFinished) memory.delete(this);
    else if (this.#output.bytes > limit) this.evict('output');
    else memory.report(this, this.#bytes);
  }

  #reportOrphaned(bytes: number): void {
    if (this.#scriptToken === null) return;
    this.#options.memory.addOrphaned(this.#scriptToken, bytes - this.#orphanedBytes);
    this.#orphanedBytes = bytes;
  }

  #startNext(): void {
    const reader = this.#reader;
    const before = reader.consumed;
    const args = this.#blocked ?? reader.next(isAuthenticated(this.#session));
    this.#blocked = null;
    if (args === null) return;
    this.#quota.spend(1 + (args.length >> 2) + Math.floor((reader.consumed - before) / BYTES_PER_UNIT));
    if (args.length > 0) this.#start(args);
  }

  #start(args: readonly string[]): void {
    const { transaction } = this.#session;
    const prepared = prepare(args, this.#session, this.#options);
    const [first] = prepared.actions;
    const key =
      first?.type === 'operation' && first.operation.key ? first.operation.key.id + first.counter : null;
    const kind = first === undefined ? this.#kind : kindOf(first);
    this.#quota.spend(prepared.actions.length >> 2);
    // A retry needs its stored result, which the key's next number would replace.
    const isKeyBusy = key !== null && this.#waiting.some((one) => one.key === key);
    const runsAlone = prepared.work !== undefined || prepared.lookUp !== undefined;
    if (this.isBusy && (kind !== this.#kind || isKeyBusy || runsAlone)) {
      // A waiting EXEC is prepared again later, and needs its transaction.
      this.#session.transaction = transaction;
      this.#blocked = args;
      return;
    }
    this.#kind = kind;
    if (!this.isBusy) this.#scriptToken = null;
    if (prepared.lookUp !== undefined || !hasNoScript(prepared.actions))
      this.#scriptToken = (this.#session.client as Client).name;
    if (first?.type === 'increment') {
      this.#add(first);
      return;
    }
    // EXEC takes over the memory of its transaction.
    const queued = this.#session.transaction === null ? transaction?.bytes : undefined;
    // If this throws, no empty reply may be queued yet, or the connection would wait for it forever.
    const reply = first === undefined && !runsAlone ? replyTo(prepared, []) : null;
    const waiting = this.#expect(key);
    this.#hold(waiting, queued ?? OVERHEAD_BYTES * prepared.actions.length + STRING_BYTES * args.length);
    if (reply !== null) this.#replyImmediately(waiting, reply);
    else if (prepared.lookUp === undefined) this.#job = this.#execute(prepared, waiting);
    else this.#job = this.#lookUpAndExecute(prepared, waiting);
    if (this.#session.isOver) this.#stopReading();
  }

  #replyImmediately(waiting: Waiting, reply: string): void {
    waiting.reply = reply;
    this.#hold(waiting, reply.length);
    this.#quota.spend(1 + Math.floor(reply.length / BYTES_PER_UNIT));
  }

  /** Submits an increment together with any identical ones that directly follow it. */
  #add(action: Action & { readonly type: 'increment' }): void {
    const count = 1 + this.#reader.skipRepeats();
    const waiting = this.#expect(null, count);
    this.#hold(waiting, INTEGER_REPLY_BYTES * count);
    const isMerged = this.#options.increments.add(this.#session.client as Client, action, waiting);
    this.#quota.spend((count >> 4) + (isMerged ? 0 : WORK_PER_INCREMENT));
  }

  *#lookUpAndExecute(command: Prepared, waiting: Waiting): Job {
    let prepared = command;
    this.#kind = 'script';
    while (prepared.lookUp !== undefined) {
      this.#actionsInFlight += 1;
      void prepared
        .lookUp(this.#target())
        .then(
          (found) => {
            prepared = found;
          },
          (thrown) => this.#fail(thrown),
        )
        .then(() => this.#onActionsDone(1));
      yield null;
    }
    if (prepared.actions.length > 0) yield* this.#execute(prepared, waiting);
    else this.#replyImmediately(waiting, replyTo(prepared, []));
  }

  *#execute(prepared: Prepared, waiting: Waiting): Job {
    const { actions, work } = prepared;
    // This connection's earlier increments must reach their counters first.
    if (this.#kind === 'write') this.#options.increments.flush();
    const all = new Array<ActionResult>(actions.length);
    let missing = actions.length;
    for (const indexes of actions.length === 1 ? [[0]] : slicesOf(actions)) {
      if (this.#actionsInFlight + indexes.length > MAX_OPERATIONS_IN_FLIGHT && this.#actionsInFlight > 0)
        yield null;
      this.#actionsInFlight += indexes.length;
      const slice = indexes.map((index) => actions[index] as Action);
      runActions(this.#target(), slice, this.#session.readsLocally, (results) => {
        for (const [at, result] of results.entries()) {
          const isUnwanted = this.#socket.destroyed && slice[at]?.type === 'script';
          all[indexes[at] as number] = isUnwanted ? { ...result, reply: '' } : result;
          if (!isUnwanted) this.#hold(waiting, result.reply.length);
        }
        missing -= indexes.length;
        if (missing === 0 && work === undefined) waiting.reply = replyTo(prepared, all);
        this.#onActionsDone(indexes.length);
        // A script's reply can be far larger than its command, and may have to wait for earlier replies.
        if (this.#inFlightBytes > 2 * MAX_IN_FLIGHT_BYTES) this.#checkMemory();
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

  #resume(job: Job): void {
    const { done, value } = job.next();
    if (done) {
      this.#job = null;
      this.#workBytes = 0;
    } else if (value === null) this.#isJobWaiting = true;
    else if (typeof value === 'number') this.#quota.spend(value);
    else if (typeof value === 'object') this.#workBytes = value.holds;
    else {
      // A multi-turn command runs alone, so no earlier reply is outstanding.
      this.#replies += value;
      this.#quota.spend(1 + Math.floor(value.length / BYTES_PER_UNIT));
    }
  }

  #onActionsDone(count: number): void {
    this.#actionsInFlight -= count;
    if (this.#socket.destroyed) this.#checkMemory();
    if (this.#isJobWaiting && this.#actionsInFlight === 0) {
      this.#isJobWaiting = false;
      queueMicrotask(() => this.#serve());
    }
    this.#reply();
  }

  #expect(key: string | null = null, count = 1): Waiting {
    const waiting: Waiting = { reply: null, count, onReply: this.#reply, key, bytes: 0 };
    const { consumed } = this.#reader;
    this.#hold(waiting, OVERHEAD_BYTES + consumed - this.#position);
    this.#position = consumed;
    if (this.#waiting.push(waiting) === 1) this.#options.busy(this.#socket);
    return waiting;
  }

  #hold(waiting: Waiting, bytes: number): void {
    waiting.bytes += bytes;
    this.#inFlightBytes += bytes;
  }

  /**
   * Collects finished replies in order. They are written when all commands have finished, or after
   * MAX_REPLY_DELAY_MS.
   */
  readonly #reply = (): void => {
    let next = this.#waiting[this.#collected];
    while (next !== undefined && next.reply !== null) {
      this.#replies += next.reply;
      this.#collected += 1;
      next = this.#waiting[this.#collected];
    }
    if ((this.#replies === '' && this.#collected === 0) || this.#isWriteScheduled) return;
    if (next !== undefined && this.#timer !== null) return;
    // The remaining replies usually come in the same batch, and then no timer is needed.
    this.#isWriteScheduled = true;
    queueMicrotask(this.#writeOrWait);
  };

  readonly #writeOrWait = (): void => {
    this.#isWriteScheduled = false;
    if (this.#collected === this.#waiting.length) this.#write();
    else this.#timer ??= setTimeout(this.#write, MAX_REPLY_DELAY_MS);
  };

  readonly #write = (): void => {
    const socket = this.#socket;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    if (this.#replies !== '' && !socket.destroyed) this.#output.write(this.#replies);
    this.#replies = '';
    for (const { bytes } of this.#waiting.splice(0, this.#collected)) this.#inFlightBytes -= bytes;
    this.#collected = 0;
    if (!this.isBusy) this.#options.idle(socket);
    this.#serve();
  };
}
