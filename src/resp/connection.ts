import type { Socket } from 'node:net';
import type { CounterService } from '../api/service.ts';
import { LINGER_MS, MAX_COMMAND_BYTES, MAX_PIPELINED, TCP_KEEP_ALIVE_MS } from '../limits.ts';
import { receive } from '../net/sockets.ts';
import { prepare } from './commands.ts';
import { addRepeatedly, type CounterOperation, carryOut, type Prepared, replyTo } from './operation.ts';
import { type ParsedCommand, ProtocolError, parseCommand } from './parser.ts';
import { error } from './reply.ts';
import type { CommandContext } from './server-commands.ts';
import { createSession, type Session } from './session.ts';

/** Milliseconds that a reply waits for those behind it. Each write costs as much as counting. */
const HELD_MS = 1;

interface ConnectionOptions extends CommandContext {
  /** Called when the connection begins to wait for a counter, and when it waits for none any more. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  readonly onError: (error: unknown) => void;
}

/** One command's reply; null until it is known. */
interface Waiting {
  reply: string | null;
  /** The idempotency key of the command, with its counter. */
  readonly key: string | null;
}

/**
 * One client. Replies leave in the order of the commands. Increments are under way together, and so are reads. A
 * command of another kind waits for all commands before it, so that it sees their changes.
 */
export class Connection {
  readonly #socket: Socket;
  readonly #options: ConnectionOptions;
  readonly #session: Session;
  /** Commands that have not begun, the last of which may be cut. */
  #received = '';
  #waiting: Waiting[] = [];
  /** How many of `#waiting` have left. */
  #left = 0;
  #kind: 'read' | 'step' | 'keyed' = 'read';
  #replies = '';
  /** Whether `#replies` leave at the end of this turn. */
  #isLeaving = false;
  #timer: NodeJS.Timeout | null = null;
  /** The client has closed its half. The commands that it has sent are still served. */
  #hasSentAll = false;
  /** Nothing more is served. */
  #hasEnded = false;

  constructor(socket: Socket, options: ConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#session = createSession(options.access.anybody);
    socket.setNoDelay(true).setKeepAlive(true, TCP_KEEP_ALIVE_MS);
    receive(socket, (bytes) => {
      this.#received += bytes.toString('latin1');
      this.#serve();
    });
    socket.on('drain', () => this.#serve());
    socket.on('end', () => {
      this.#hasSentAll = true;
      this.#serve();
    });
    socket.on('close', () => {
      this.#hasEnded = true;
      this.#received = '';
    });
    // Errors need no handling: a cut connection also emits `close`.
    socket.on('error', () => {});
  }

  #service(): CounterService {
    const { service } = this.#options;
    return this.#session.client?.use(service) ?? service;
  }

  get isBusy(): boolean {
    return this.#waiting.length > 0;
  }

  /** Serves no further command. Closes once all replies have left. */
  readonly end = (): void => {
    this.#hasEnded = true;
    this.#received = '';
    if (!this.isBusy) this.#close();
  };

  /** Goes on reading while it closes. Otherwise the connection would be reset, and the client could lose the last reply. */
  #close(): void {
    const socket = this.#socket;
    socket.end();
    socket.resume();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  }

  #serve(): void {
    let at = 0;
    try {
      while (at < this.#received.length && !this.#isFull()) {
        const command = parseCommand(this.#received, at);
        if (command === null) break;
        const end = this.#begin(command, at);
        if (end === null) break;
        at = end;
      }
    } catch (thrown) {
      if (!(thrown instanceof ProtocolError)) this.#options.onError(thrown);
      this.#expect().reply = error(
        `ERR ${thrown instanceof ProtocolError ? thrown.message : 'internal error'}`,
      );
      this.#hasEnded = true;
    }
    this.#received = this.#hasEnded ? '' : this.#received.slice(at);
    if (this.#received.length > MAX_COMMAND_BYTES) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
    this.#reply();
    if (this.#hasSentAll && !this.isBusy && !this.#isFull()) this.end();
  }

  #isFull(): boolean {
    return this.#hasEnded || this.#waiting.length >= MAX_PIPELINED || this.#socket.writableNeedDrain;
  }

  /** Returns where the next command begins; null if this one has to wait. */
  #begin({ args, end }: ParsedCommand, at: number): number | null {
    if (args.length === 0) return end;
    const { transaction } = this.#session;
    const prepared = prepare(args, this.#session, this.#options);
    const [first] = prepared.operations;
    const key = first?.type === 'step' && first.key !== null ? first.key.id + first.counter : null;
    const kind = key === null ? (first?.type === 'add' ? 'step' : (first?.type ?? this.#kind)) : 'keyed';
    // The next number of a key would take the place of the answer to the number before.
    const isKeyBusy = key !== null && this.#waiting.some((one) => one.key === key);
    if (this.isBusy && (kind !== this.#kind || isKeyBusy || prepared.readsAll)) {
      // A waiting EXEC is prepared again later, and needs its transaction.
      this.#session.transaction = transaction;
      return null;
    }
    this.#kind = kind;
    if (first?.type === 'add') return this.#add(first, at, end);
    this.#carryOut(prepared, this.#expect(key));
    this.#hasEnded = this.#session.isOver;
    return end;
  }

  /** Sums up a run of identical increments, and counts them as one. */
  #add(operation: CounterOperation & { readonly type: 'add' }, at: number, end: number): number {
    const text = this.#received;
    const length = end - at;
    let count = 1;
    let next = end;
    // Most other keys differ in their last character.
    if (text[end - 3] === text[end + length - 3]) {
      const command = text.slice(at, end);
      while (text.startsWith(command, next)) {
        count += 1;
        next += length;
      }
    }
    const waiting = this.#expect();
    addRepeatedly(this.#service(), operation, count, (replies) => {
      waiting.reply = replies;
      this.#reply();
    });
    return next;
  }

  #carryOut(prepared: Prepared, waiting: Waiting): void {
    carryOut(this.#service(), prepared.operations, this.#session.readsLocally, (all) => {
      waiting.reply = replyTo(prepared, all);
      if (all.length > 0) this.#reply();
    });
  }

  #expect(key: string | null = null): Waiting {
    const waiting: Waiting = { reply: null, key };
    if (this.#waiting.push(waiting) === 1) this.#options.busy(this.#socket);
    return waiting;
  }

  /** Takes the replies that are known, up to the first one that is not. They leave together, unless a later one takes long. */
  #reply(): void {
    let next = this.#waiting[this.#left];
    while (next !== undefined && next.reply !== null) {
      this.#replies += next.reply;
      this.#left += 1;
      next = this.#waiting[this.#left];
    }
    if (this.#replies === '' || this.#isLeaving) return;
    if (next === undefined) {
      this.#isLeaving = true;
      queueMicrotask(this.#write);
    } else if (this.#timer === null) this.#timer = setTimeout(this.#write, HELD_MS);
  }

  readonly #write = (): void => {
    const socket = this.#socket;
    this.#isLeaving = false;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    socket.write(this.#replies, 'latin1');
    this.#replies = '';
    this.#waiting.splice(0, this.#left);
    this.#left = 0;
    if (!this.isBusy) this.#options.idle(socket);
    if (this.#received !== '') this.#serve();
    else if ((this.#hasEnded || this.#hasSentAll) && !this.isBusy) this.#close();
  };
}
