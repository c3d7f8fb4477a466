/**
 * The fast path. It answers requests for counters on the socket, since the objects that node:http makes of a
 * request cost more than counting does. The first request that `PlainParser` does not understand hands the
 * connection to node:http, for good.
 */
import type { Socket } from 'node:net';
import { ownString } from '../api/names.ts';
import { KEEP_ALIVE_GRACE_MS, KEEP_ALIVE_MS, MAX_PIPELINED } from '../limits.ts';
import { receive, receiveNoMore } from '../net/sockets.ts';
import { type Answer, bodyOf, contentType, type Form, type Respond, reasonPhrase } from './answer.ts';
import { CUT_OFF, LATE, refuseConnection } from './malformed.ts';
import { PlainParser, type PlainRequest } from './plain-request.ts';

export interface PlainConnectionsOptions {
  /** Never throws. */
  readonly answer: (request: PlainRequest, done: Respond) => void;
  /** Called when a connection shows another token. With false, the request is left to node:http. */
  readonly claim?: (socket: Socket, authorization: string | undefined) => boolean;
  /** The socket is paused. Its next bytes are the request that is left to node:http. */
  readonly handOver: (socket: Socket) => void;
  /** Called when a connection has a request under way, and when it has none any more. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  /** An answer has left, or its client has gone. */
  readonly settled: () => void;
  /** Milliseconds that a client may take until its first request, and for each whole request. */
  readonly requestTimeoutMs: number;
}

/** The most milliseconds between two checks for silent connections. */
const LOOK_MS = 1_000;

export class PlainConnections {
  readonly options: PlainConnectionsOptions;
  /** Requests whose answers have not left yet. */
  underWay = 0;
  /** Each connection closes with its next answer. */
  isStopping = false;
  readonly #connections = new Set<PlainConnection>();

  constructor(options: PlainConnectionsOptions) {
    this.options = options;
    const everyMs = Math.min(LOOK_MS, options.requestTimeoutMs);
    // One timer serves all connections: a timer for each would have to be reset by each read and each write.
    setInterval(() => {
      for (const connection of this.#connections) connection.waited(everyMs);
    }, everyMs).unref();
  }

  accept(socket: Socket): void {
    this.#connections.add(new PlainConnection(socket, this));
  }

  forget(connection: PlainConnection): void {
    this.#connections.delete(connection);
  }

  /** Notes that `count` answers have left, or cannot leave any more. */
  settle(count: number): void {
    this.underWay -= count;
    this.options.settled();
  }

  closeIdle(): void {
    for (const connection of this.#connections) connection.closeIfIdle();
  }
}

interface Waiting {
  readonly form: Form;
  answer: Answer | null;
}

class PlainConnection {
  readonly #socket: Socket;
  readonly #all: PlainConnections;
  readonly #parser = new PlainParser();
  /** The requests that are not answered yet, in order. */
  readonly #waiting: Waiting[] = [];
  /** The beginning of a request whose end has not come yet. */
  #cut: Buffer | null = null;
  /** The fast path serves no further requests of this connection. */
  #isOver = false;
  /** The client sends nothing more. */
  #hasEnded = false;
  #hasAnswered = false;
  /** The header fields of the last request. */
  #fields: PlainRequest['fields'] | null = null;
  /** Milliseconds since it was accepted, last answered, or began a request. */
  #silence = 0;
  readonly #left = () => this.#all.settle(1);

  constructor(socket: Socket, all: PlainConnections) {
    this.#socket = socket;
    this.#all = all;
    receive(socket, this.#take);
    socket.on('end', this.#end).on('close', this.#close).on('drain', this.#goOn).on('error', ignore);
  }

  /** A connection is not idle before its last answer has left, nor in the middle of a request. */
  closeIfIdle(): void {
    const isIdle = this.#waiting.length === 0 && this.#cut === null && this.#socket.writableLength === 0;
    if (isIdle) this.#socket.destroy();
  }

  /** A client that waits for an answer is not silent. */
  waited(milliseconds: number): void {
    if (this.#waiting.length > 0) return;
    this.#silence += milliseconds;
    const isDue = this.#cut !== null || !this.#hasAnswered;
    const limit = isDue ? this.#all.options.requestTimeoutMs : KEEP_ALIVE_MS + KEEP_ALIVE_GRACE_MS;
    if (this.#silence <= limit) return;
    if (isDue) this.#refuse(LATE);
    else this.#socket.destroy();
  }

  readonly #take = (received: Buffer): void => {
    if (this.#isOver || (this.#all.isStopping && this.#waiting.length > 0)) return;
    const bytes = this.#cut === null ? received : Buffer.concat([this.#cut, received]);
    const text = bytes.toString('latin1');
    let at = 0;
    while (at < text.length && !this.#isOver) {
      const request = this.#isFull() ? null : this.#parser.parse(text, at);
      if (request === 'cut') {
        if (this.#cut === null || at > 0) this.#silence = 0;
        // Copy the bytes: the receive buffer is valid only until this call returns.
        this.#cut = Buffer.from(bytes.subarray(at));
        return;
      }
      if (request === null || !this.#claim(request)) {
        this.#putBack(bytes.subarray(at));
        break;
      }
      at += request.length;
      this.#serve(request);
    }
    this.#cut = null;
  };

  #claim({ fields }: PlainRequest): boolean {
    const { authorization } = fields.headers;
    const isSame = authorization === this.#fields?.headers.authorization;
    if (!isSame && this.#all.options.claim?.(this.#socket, authorization) === false) return false;
    this.#fields = fields;
    return true;
  }

  #isFull(): boolean {
    return this.#waiting.length >= MAX_PIPELINED || this.#socket.writableNeedDrain;
  }

  #serve(request: PlainRequest): void {
    const waiting: Waiting = { form: request.fields.form, answer: null };
    const { options } = this.#all;
    this.#all.underWay += 1;
    this.#isOver = request.isLast || this.#all.isStopping;
    if (this.#waiting.push(waiting) === 1) options.busy(this.#socket);
    options.answer(request, (answer) => {
      waiting.answer = answer;
      this.#answer();
    });
  }

  /** Writes the answers that are known, up to the first one that is not. */
  #answer(): void {
    for (let next = this.#waiting[0]; next !== undefined && next.answer !== null; next = this.#waiting[0]) {
      this.#waiting.shift();
      this.#write(next.answer, next.form);
    }
  }

  #write(answer: Answer, form: Form): void {
    const socket = this.#socket;
    const isIdle = this.#waiting.length === 0;
    const isLast = isIdle && (this.#isOver || this.#hasEnded || this.#all.isStopping);
    this.#silence = 0;
    this.#hasAnswered = true;
    socket.write(responseOf(answer, form, isLast), this.#left);
    if (isIdle) this.#all.options.idle(socket);
    if (isLast) {
      this.#isOver = true;
      socket.end();
      // Unread bytes would reset the connection, and the client could lose the answer.
      socket.resume();
    } else this.#goOn();
  }

  /** Hands the connection to node:http if no answers are under way. Otherwise `rest` is read again after them. */
  #putBack(rest: Buffer): void {
    const socket = this.#socket;
    socket.pause();
    socket.unshift(Buffer.from(rest));
    if (this.#waiting.length > 0 || socket.writableNeedDrain) return;
    this.#isOver = true;
    receiveNoMore(socket, this.#take);
    socket.off('end', this.#end).off('close', this.#close).off('drain', this.#goOn).off('error', ignore);
    this.#all.forget(this);
    this.#all.options.handOver(socket);
  }

  readonly #goOn = (): void => {
    const socket = this.#socket;
    if (this.#waiting.length === 0 && socket.isPaused() && !socket.writableNeedDrain) socket.resume();
  };

  readonly #end = (): void => {
    this.#hasEnded = true;
    if (this.#waiting.length > 0) return;
    if (this.#cut === null) this.#socket.end();
    else this.#refuse(CUT_OFF);
  };

  #refuse(answer: Answer): void {
    this.#isOver = true;
    this.#hasAnswered = true;
    this.#cut = null;
    refuseConnection(this.#socket, answer);
  }

  readonly #close = (): void => {
    this.#isOver = true;
    this.#all.forget(this);
    const lost = this.#waiting.splice(0).length;
    if (lost > 0) this.#all.settle(lost);
  };
}

/** Errors need no handling: a cut connection also emits `close`. */
function ignore(): void {}

const KEEP_ALIVE = `Connection: keep-alive\r\nKeep-Alive: timeout=${KEEP_ALIVE_MS / 1_000}\r\n\r\n`;
const CLOSE = 'Connection: close\r\n\r\n';

function startOf(status: number, form: Form): string {
  return `HTTP/1.1 ${status} ${reasonPhrase(status)}\r\nContent-Type: ${contentType(status, form)}\r\nContent-Length: `;
}

const USUAL_START = ownString(startOf(200, 'text'));

/** Formats a response as node:http does. */
function responseOf(answer: Answer, form: Form, isLast: boolean): string {
  const { status, headers } = answer;
  const body = bodyOf(answer, form);
  let response = `${status === 200 && form === 'text' ? USUAL_START : startOf(status, form)}${Buffer.byteLength(body)}\r\nCache-Control: no-store\r\n`;
  for (const name in headers) response += `${name}: ${headers[name]}\r\n`;
  return `${response}Date: ${httpDate()}\r\n${isLast ? CLOSE : KEEP_ALIVE}${body}`;
}

let date: string | null = null;

/** The Date field. Like node:http, it reads the clock once a second. */
function httpDate(): string {
  if (date !== null) return date;
  const now = new Date();
  setTimeout(() => {
    date = null;
  }, 1_000 - now.getMilliseconds()).unref();
  date = now.toUTCString();
  return date;
}
