/**
 * Reads requests from HTTP connections and decides when each one starts. The fast path serves each
 * `FastRoute` directly on the socket, because node:http's per-request objects cost more than the increment
 * itself. Any request that `FastParser` does not understand goes to node:http, one at a time (exchange.ts).
 *
 * - Order: a request starts once all earlier ones on its connection are answered, unless they share a `RouteLane`.
 * - Memory: a connection stops reading while its input or output is backed up, and all connections share one
 *   budget.
 * - CPU: a connection may parse a limited number of bytes per turn of the event loop (src/base/overload/scheduler.ts).
 */

import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../../base/clock.ts';
import {
  KEEP_ALIVE_MS,
  MAX_PIPELINED,
  RANKS,
  REQUEST_TIMEOUT_MS,
  SEND_TIMEOUT_MS,
} from '../../../base/limits.ts';
import { receive, stopReceiving } from '../../../base/net/sockets.ts';
import type { Rank } from '../../../base/overload/pool.ts';
import { Scheduler, TimeSlice } from '../../../base/overload/scheduler.ts';
import { MEMORY } from '../../../base/runtime/memory.ts';
import { ownString } from '../../../service/api/names.ts';
import { authorizationOf, defaultFormOf } from '../dispatch.ts';
import { isJson } from '../json.ts';
import {
  bodyOf,
  contentType,
  type Form,
  type HttpResponse,
  OUTCOME_HEADER,
  type Respond,
  reasonPhrase,
} from '../response.ts';
import { isUrgent, type RouteLane } from '../route.ts';
import { matchOf } from '../router.ts';
import { hasKey } from '../routes/keys.ts';
import { Exchange, type HttpInput } from './exchange.ts';
import { FastParser, type FastRequest } from './fast-parser.ts';
import { CUT_OFF, LATE, rejectConnection } from './malformed.ts';

/** What one HTTP connection may parse before it yields to the event loop. It also stops reading at this backlog. */
export const HTTP_BYTES_PER_TURN = 32_768;
/** The limit for all HTTP connections combined: at most 2,048 requests. */
export const ALL_HTTP_BYTES_PER_TURN = 8 * HTTP_BYTES_PER_TURN;
/** How many requests to node:http use up that limit. */
const HTTP_EXCHANGES_PER_TURN = 16;
/** For how long waiting HTTP connections are resumed per turn of the event loop, unless new requests have taken more. */
export const HTTP_TURN_MS = 5;
/** Added to the advertised keep-alive timeout, for requests that are already in transit. */
export const KEEP_ALIVE_GRACE_MS = 1_000;

export interface HttpConnectionsOptions {
  readonly clock: Clock;
  /** Never throws. */
  readonly serveFast: (request: FastRequest, done: Respond, socket: Socket) => void;
  /** Whether another request would start at once. A pipeline's consistent reads must, or they could fall into different rounds. */
  readonly hasRoom?: () => boolean;
  /** The token of the connection's previous request, because that of the next is unknown until it is parsed. */
  readonly tokenOf?: (socket: Socket) => object | null;
  /**
   * Called on the first request and whenever the token changes. Returning false leaves the request to
   * node:http.
   */
  readonly claim?: (socket: Socket, authorization: string | undefined) => boolean;
  /** Whether browsers may use this Host header. If not, a gateway's request that may be theirs is left to node:http. */
  readonly allowsHost?: (socket: Socket, host: string) => boolean;
  /** Connects node:http to the socket, when it is first needed. Each request that it parses must go to `track`. */
  readonly connectHttp: (socket: Socket) => HttpInput;
  /** Called when a connection goes from no requests in flight to some, and back. */
  readonly busy: (socket: Socket) => void;
  readonly idle: (socket: Socket) => void;
  /** Called when a connection is closed because all connections together buffer too much. */
  readonly evicted?: (socket: Socket) => void;
  /** The rank of the connection's token. */
  readonly rankOf?: (socket: Socket) => Rank;
}

/** The interval between checks for idle connections. A timeout can be late by this much. */
export const TIMEOUT_CHECK_INTERVAL_MS = 1_000;
/** The minimum that a time slice is charged for any request or piece of input. */
const MIN_COST = 128;
/** The shared time slice that a request to node:http costs on top of its bytes. */
const EXCHANGE_COST = ALL_HTTP_BYTES_PER_TURN / HTTP_EXCHANGES_PER_TURN;
/**
 * The number of reads that one request may span. Beyond that it goes to node:http, whose parser is
 * incremental.
 */
const MAX_PIECES = 8;
/** Buffers below this size don't count against the shared budget. They are part of the cost of any connection. */
const SMALL_BYTES = 4_096;
const REQUEST_LINE = /^([A-Z]+) (\/\S*) HTTP/;
/** Enough for the longest name and hold ID. */
const MAX_URGENT_LINE = 4_096;
const LEADING_NEWLINES = /^[\r\n]+/;

export class HttpConnections {
  readonly options: HttpConnectionsOptions;
  /** Requests whose responses have not been sent yet. */
  inFlight = 0;
  /** While true, each connection closes after its next response. */
  isStopping = false;
  /** The unit of work is one parsed byte. */
  readonly scheduler: Scheduler;
  readonly #connections = new Map<Socket, HttpConnection>();
  /** By rank, the bytes that each connection buffers. The connection that has been buffering longest comes first. */
  readonly #buffering = Object.values(RANKS).map(() => new Map<HttpConnection, number>());
  #bufferedBytes = 0;
  readonly #timer: Timer;
  #date: string | null = null;
  #dateTimer: Timer | null = null;

  constructor(options: HttpConnectionsOptions) {
    const { clock } = options;
    this.options = options;
    this.scheduler = new Scheduler(
      { perConnection: HTTP_BYTES_PER_TURN, perTurn: ALL_HTTP_BYTES_PER_TURN, maxMs: HTTP_TURN_MS },
      clock,
    );
    // One timer serves all connections, because a per-connection timer would need a reset on every read and
    // write.
    const check = () => {
      for (const connection of this.#connections.values()) connection.waited(TIMEOUT_CHECK_INTERVAL_MS);
    };
    this.#timer = clock.setInterval(check, TIMEOUT_CHECK_INTERVAL_MS).unref();
  }

  /** Stops the timers, which would keep a stopped node in memory. */
  close(): void {
    this.options.clock.clear(this.#timer);
    this.options.clock.clear(this.#dateTimer);
  }

  /** The Date header. Like node:http, this reads the clock once per second. */
  get date(): string {
    return this.#date ?? this.#readDate();
  }

  #readDate(): string {
    const { clock } = this.options;
    const now = clock.wall();
    const expire = () => {
      this.#date = null;
    };
    this.#dateTimer = clock.setTimeout(expire, 1_000 - (now % 1_000)).unref();
    this.#date = new Date(now).toUTCString();
    return this.#date;
  }

  accept(socket: Socket): void {
    this.#connections.set(socket, new HttpConnection(socket, this));
  }

  /** Registers the response to the request that node:http has just parsed. False if the request must not run. */
  track(response: ServerResponse): boolean {
    return this.#connections.get(response.req.socket)?.track(response) ?? false;
  }

  /** The response to the request that node:http is serving on `socket`, if any. */
  responseOn(socket: Socket): ServerResponse | null {
    return this.#connections.get(socket)?.response ?? null;
  }

  /** Stops reading a connection that is upgraded to another protocol. Returns the bytes that were read ahead. */
  release(socket: Socket): Buffer {
    return Buffer.from(this.#connections.get(socket)?.release() ?? '', 'latin1');
  }

  forget(socket: Socket, connection: HttpConnection): void {
    this.#connections.delete(socket);
    this.account(connection, socket, 0);
  }

  /** The requests in flight, and those that have begun to arrive. This takes time in proportion to the connections. */
  get unfinished(): number {
    return this.#connections.values().reduce((count, one) => count + Number(one.hasUnstarted), this.inFlight);
  }

  /** Records that `count` responses were sent or can no longer be sent. */
  settle(count: number): void {
    this.inFlight -= count;
  }

  closeIdle(): void {
    for (const connection of this.#connections.values()) connection.closeIfIdle();
  }

  /** Records what `connection` buffers now. Over budget, it closes the least privileged ones that have been stuck longest. */
  account(connection: HttpConnection, socket: Socket, bytes: number): void {
    const own = this.#buffering[this.options.rankOf?.(socket) ?? 0];
    for (const ofRank of this.#buffering) {
      this.#bufferedBytes -= ofRank.get(connection) ?? 0;
      if (ofRank === own && bytes > 0) ofRank.set(connection, bytes);
      else ofRank.delete(connection);
    }
    this.#bufferedBytes += bytes;
    if (bytes === 0) return;
    for (const ofRank of this.#buffering.toReversed())
      for (const oldest of ofRank.keys()) {
        if (this.#bufferedBytes <= MEMORY.httpBytes) return;
        oldest.evict();
      }
  }
}

function laneOf({ route, query, fields, body }: FastRequest): RouteLane {
  // A retry needs its stored result, which a later request with the same key would replace.
  // Whether a JSON body has bounds is not known until it is parsed.
  if (route.method !== 'GET' && (hasKey(fields.headers) || isJson(body))) return 'alone';
  return route.lane?.(query) ?? 'alone';
}

interface PipelinedRequest {
  readonly form: Form;
  response: HttpResponse | null;
}

class HttpConnection {
  readonly #socket: Socket;
  readonly #all: HttpConnections;
  readonly #parser: FastParser = new FastParser(
    (host) => this.#all.options.allowsHost?.(this.#socket, host) === true,
  );
  /** The fast path requests in flight, in order of arrival. */
  readonly #waiting: PipelinedRequest[] = [];
  #lane: RouteLane = 'alone';
  #http: HttpInput | null = null;
  /** The request that node:http serves. `#waiting` is empty meanwhile. */
  #exchange: Exchange | null = null;
  /** Received bytes that are not served yet, one character per byte. */
  #input = '';
  /** Reads since the last time that any input was consumed. */
  #pieces = 0;
  /** Whether `#input` holds an incomplete request. */
  #isCut = false;
  readonly #timeSlice: TimeSlice;
  #isAdvanceScheduled = false;
  #bufferedBytes = 0;
  /** No further requests of this connection are served. */
  #isOver = false;
  /** The socket is closed, or no longer speaks HTTP. */
  #isGone = false;
  /** Whether the client has closed its side of the connection. */
  #hasEnded = false;
  #hasResponded = false;
  /** The credentials with which the connection was last claimed. Null if the next request must claim it. */
  #authorization: string | undefined | null = null;
  /** Milliseconds since the connection was accepted, last sent a response, or started receiving a request. */
  #silence = 0;
  /** Milliseconds for which output has been waiting without any write completing, and the bytes sent until then. */
  #stall = 0;
  #sentBytes = 0;
  readonly #onWritten = () => this.#all.settle(1);

  constructor(socket: Socket, all: HttpConnections) {
    this.#socket = socket;
    this.#all = all;
    this.#timeSlice = new TimeSlice(
      all.scheduler,
      this.#advance,
      () => this.#isUrgent(),
      () => all.options.tokenOf?.(socket) ?? null,
    );
    receive(socket, this.#receive);
    socket.on('end', this.#end).on('close', this.#close).on('drain', this.#advance).on('error', ignore);
  }

  get response(): ServerResponse | null {
    return this.#exchange?.response ?? null;
  }

  /** Whether it has received some or all of a request that is not in flight yet. */
  get hasUnstarted(): boolean {
    return !this.#isOver && (this.#exchange === null ? /\S/.test(this.#input) : this.response === null);
  }

  /** A connection is not idle while a request is arriving or a response is still being sent. */
  closeIfIdle(): void {
    const { response } = this;
    if (response !== null) response.shouldKeepAlive = false;
    const isBusy = this.#waiting.length > 0 || this.#exchange !== null || this.#input !== '';
    if (!isBusy && this.#socket.writableLength === 0) this.#socket.destroy();
  }

  evict(): void {
    this.#all.options.evicted?.(this.#socket);
    this.#destroy();
  }

  /** Enforces the timeouts. Time spent waiting for a response does not count as idle. */
  waited(milliseconds: number): void {
    const socket = this.#socket;
    const sentBytes = socket.writableLength === 0 ? -1 : socket.bytesWritten - socket.writableLength;
    this.#stall = sentBytes >= 0 && sentBytes === this.#sentBytes ? this.#stall + milliseconds : 0;
    this.#sentBytes = sentBytes;
    if (this.#stall > SEND_TIMEOUT_MS) this.#destroy();
    this.#account();
    if (this.#isGone || this.#waiting.length > 0 || this.#exchange?.hasArrived === true) return;
    this.#silence += milliseconds;
    // Routes that read a body have their own timeout.
    const isInHead = this.#exchange === null ? this.#isCut || !this.#hasResponded : this.response === null;
    const isDue = isInHead && socket.writable;
    const limit = isDue ? REQUEST_TIMEOUT_MS : KEEP_ALIVE_MS + KEEP_ALIVE_GRACE_MS;
    if (this.#silence <= limit) return;
    if (isDue) this.#reject(LATE);
    else socket.destroy();
  }

  readonly #receive = (bytes: Buffer): void => {
    if (this.#isOver) return;
    if (this.#input === '' && this.#exchange === null) this.#silence = 0;
    this.#input += bytes.toString('latin1');
    this.#pieces += 1;
    this.#advance();
  };

  /** Starts as many requests as order, backpressure and the time slice allow. Called whenever one of these changes. */
  readonly #advance = (): void => {
    this.#isAdvanceScheduled = false;
    this.#isCut = false;
    while (this.#isOpen() && this.#input !== '' && this.#timeSlice.isAvailable()) {
      if (!(this.#exchange === null ? this.#startNext() : this.#feed(this.#exchange))) break;
    }
    if (this.#isGone) return;
    // Only reads that start together share a round. An earlier round can finish later, and with a newer value.
    if (this.#lane === 'consistent read') this.#lane = 'alone';
    if (this.#isOver) this.#input = '';
    // A short slice would keep the whole read alive.
    else if (this.#input !== '' && this.#input.length < SMALL_BYTES) this.#input = ownString(this.#input);
    if (this.#hasEnded && !this.#isOver) this.#finishInput();
    this.#throttle();
    this.#account();
  };

  /** Whether the next request goes ahead of others that wait for a turn. Peers' requests have no route in the table. */
  #isUrgent(): boolean {
    const line = REQUEST_LINE.exec(this.#input.slice(0, MAX_URGENT_LINE));
    if (line === null) return false;
    const [, method = '', url = ''] = line;
    const route = matchOf({ method, url, headers: {} })?.route;
    return route === undefined ? url.startsWith('/peer/') : isUrgent(route);
  }

  #isOpen(): boolean {
    // node:http ends the socket after a malformed request, and after a response that closes the connection.
    if (this.#http !== null && !this.#socket.writable) this.#isOver = true;
    return !this.#isOver;
  }

  /** Stops reading while the input is backed up. Until then it reads ahead, to notice a client that goes away. */
  readonly #throttle = (): void => {
    const socket = this.#socket;
    const { length } = this.#input;
    if (length >= HTTP_BYTES_PER_TURN || (length > 0 && this.#pieces > MAX_PIECES)) socket.pause();
    else if (socket.isPaused()) socket.resume();
  };

  readonly #account = (): void => {
    if (this.#isGone) return;
    const { readableLength, writableLength } = this.#socket;
    const total = this.#input.length + readableLength + writableLength + (this.#exchange?.bufferedBytes ?? 0);
    const bytes = total < SMALL_BYTES ? 0 : total;
    if (bytes === this.#bufferedBytes) return;
    this.#bufferedBytes = bytes;
    this.#all.account(this, this.#socket, bytes);
  };

  #consume(length: number): void {
    const cost = Math.max(length, MIN_COST);
    this.#input = this.#input.slice(length);
    this.#pieces = 0;
    this.#timeSlice.spend(cost);
  }

  /** Starts the next request. False if it has to wait. */
  #startNext(): boolean {
    const inFlight = this.#waiting.length;
    if (inFlight >= MAX_PIPELINED || this.#socket.writableNeedDrain) return false;
    if (inFlight > 0 && (this.#lane === 'alone' || this.#all.isStopping)) return false;
    if (inFlight > 0 && this.#all.options.hasRoom?.() === false) return false;
    const request = this.#parser.parse(this.#input, 0);
    if (request === 'cut' && this.#pieces <= MAX_PIECES) {
      this.#isCut = true;
      return false;
    }
    if (request === 'cut' || request === null || !this.#claim(request))
      return inFlight === 0 && this.#handOver();
    const lane = laneOf(request);
    if (inFlight > 0 && lane !== this.#lane) return false;
    this.#lane = lane;
    this.#consume(request.length);
    this.#serve(request);
    return true;
  }

  #claim({ route, fields }: FastRequest): boolean {
    const authorization = authorizationOf(route, fields.headers);
    if (authorization === this.#authorization) return true;
    if (this.#all.options.claim?.(this.#socket, authorization) === false) return false;
    this.#authorization = authorization && ownString(authorization);
    return true;
  }

  #serve(request: FastRequest): void {
    const waiting: PipelinedRequest = { form: request.fields.form ?? defaultFormOf(request), response: null };
    const { options } = this.#all;
    this.#all.inFlight += 1;
    this.#isOver = request.isLast || this.#all.isStopping;
    if (this.#waiting.push(waiting) === 1) options.busy(this.#socket);
    const respond: Respond = (response) => {
      waiting.response = response;
      this.#flush();
    };
    options.serveFast(request, respond, this.#socket);
  }

  /** Writes the completed responses in order, stopping at the first one that is still pending. */
  #flush(): void {
    for (let next = this.#waiting[0]; next !== undefined && next.response !== null; next = this.#waiting[0]) {
      this.#waiting.shift();
      this.#write(next.response, next.form);
    }
  }

  #write(response: HttpResponse, form: Form): void {
    const socket = this.#socket;
    const isIdle = this.#waiting.length === 0;
    const hasMore = this.#input !== '';
    const isDone = (this.#hasEnded || response.closes === true) && !hasMore;
    const isLast = isIdle && (this.#isOver || isDone || this.#all.isStopping);
    this.#silence = 0;
    this.#hasResponded = true;
    socket.write(serialize(response, form, isLast, this.#all.date), this.#onWritten);
    if (!isIdle) return;
    this.#all.options.idle(socket);
    if (isLast) {
      this.#discardInput();
      socket.end();
    } else if (hasMore && !this.#isAdvanceScheduled) {
      // Defer this, because the engine may be in the middle of delivering results.
      this.#isAdvanceScheduled = true;
      queueMicrotask(this.#advance);
    }
  }

  /** Leaves the next request to node:http. */
  #handOver(): true {
    // Some clients send an extra empty line after a body (RFC 9112, section 2.2).
    const [newlines] = LEADING_NEWLINES.exec(this.#input) ?? [];
    if (newlines === undefined) {
      this.#exchange = new Exchange();
      this.#all.scheduler.spend(EXCHANGE_COST);
    } else this.#consume(newlines.length);
    return true;
  }

  /** Passes the next part of its request to node:http. False if it has the whole request. */
  #feed(exchange: Exchange): boolean {
    if (exchange.hasArrived) return false;
    if (this.#http === null) {
      this.#http = this.#all.options.connectHttp(this.#socket);
      // node:http resumes the socket after each request.
      this.#socket.on('resume', this.#throttle);
    }
    const part = exchange.take(this.#input.slice(0, this.#timeSlice.remaining));
    this.#consume(part.length);
    this.#http.parse(Buffer.from(part, 'latin1'));
    this.#completeExchange();
    return true;
  }

  track(response: ServerResponse): boolean {
    const exchange = this.#exchange;
    if (exchange === null || exchange.response !== null) {
      // The two parsers disagree about where a request ends, so nothing that follows can be trusted.
      this.#destroy();
      return false;
    }
    exchange.response = response;
    // The request may use a different token, so the next fast path request must claim the connection again.
    this.#authorization = null;
    this.#all.inFlight += 1;
    this.#all.options.busy(this.#socket);
    if (this.#all.isStopping) response.shouldKeepAlive = false;
    response.once('prefinish', this.#account).once('close', () => {
      // node:http has just started its keep-alive timer, which doesn't know about requests on the fast path.
      this.#socket.setTimeout(0);
      exchange.isAnswered = true;
      this.#all.options.idle(this.#socket);
      this.#completeExchange();
      this.#all.settle(1);
      this.#advance();
    });
    return true;
  }

  /** Returns the connection to the fast path, once node:http has both read its request and sent the response. */
  #completeExchange(): void {
    if (this.#exchange?.isAnswered !== true || !this.#exchange.hasArrived) return;
    this.#exchange = null;
    // Such requests can be expensive, so a connection gets one per turn.
    this.#timeSlice.exhaust();
    this.#silence = 0;
    this.#hasResponded = true;
  }

  /** Returns the input that is not served yet. */
  release(): string {
    const socket = this.#socket;
    const input = this.#input;
    stopReceiving(socket, this.#receive);
    socket.off('end', this.#end).off('close', this.#close).off('drain', this.#advance);
    socket.off('resume', this.#throttle).off('error', ignore);
    this.#close();
    return input;
  }

  readonly #end = (): void => {
    this.#hasEnded = true;
    this.#advance();
  };

  /** Closes a half-closed connection once all its complete requests are answered. */
  #finishInput(): void {
    if (this.#waiting.length > 0 || this.#exchange?.hasArrived === true) return;
    if (this.#isCut) this.#reject(CUT_OFF);
    else if (this.#input === '') {
      this.#isOver = true;
      if (this.#exchange === null) this.#socket.end();
      else this.#http?.end();
    }
  }

  #reject(response: HttpResponse): void {
    this.#discardInput();
    rejectConnection(this.#socket, response, this.#all.options.clock);
  }

  /**
   * Keeps reading, because closing with unread bytes resets the connection and the client could lose the
   * response.
   */
  #discardInput(): void {
    this.#isOver = true;
    this.#input = '';
    this.#socket.resume();
  }

  #destroy(): void {
    this.#socket.destroy();
    this.#close();
  }

  readonly #close = (): void => {
    this.#isOver = true;
    this.#isGone = true;
    this.#input = '';
    this.#timeSlice.cancel();
    this.#all.forget(this.#socket, this);
    const lost = this.#waiting.splice(0).length;
    if (lost > 0) this.#all.settle(lost);
  };
}

/** Socket errors need no handling, because they are followed by `close`. */
function ignore(): void {}

const KEEP_ALIVE = `Connection: keep-alive\r\nKeep-Alive: timeout=${KEEP_ALIVE_MS / 1_000}\r\n\r\n`;
const CLOSE = 'Connection: close\r\n\r\n';

function startOf(status: number, form: Form): string {
  return `HTTP/1.1 ${status} ${reasonPhrase(status)}\r\nContent-Type: ${contentType(status, form)}\r\nContent-Length: `;
}

const USUAL_START = ownString(startOf(200, 'text'));

/** Formats a response as node:http does. */
function serialize(response: HttpResponse, form: Form, isLast: boolean, date: string): string {
  const { status, headers, outcome } = response;
  const body = bodyOf(response, form);
  let head = `${status === 200 && form === 'text' ? USUAL_START : startOf(status, form)}${Buffer.byteLength(body)}\r\nCache-Control: no-store\r\n`;
  if (outcome !== undefined) head += `${OUTCOME_HEADER}: ${outcome}\r\n`;
  for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
  return `${head}Date: ${date}\r\n${isLast ? CLOSE : KEEP_ALIVE}${body}`;
}
