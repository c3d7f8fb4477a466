/**
 * Runs calls on @grpc/grpc-js, which handles deadlines, keepalive and responses. Its API has no access to HTTP/2 streams or
 * options, which our limits need, so this file, and no other, uses two of its private fields.
 */
import type { Http2Server, ServerHttp2Session, ServerOptions } from 'node:http2';
import type { Socket } from 'node:net';
import { type ConnectionInjector, type handleUnaryCall, Server, ServerCredentials } from '@grpc/grpc-js';
import type { Client } from '../auth/access.ts';
import {
  GRPC_PING_INTERVAL_MS,
  MAX_GRPC_RESETS_PER_SECOND,
  MAX_GRPC_STREAMS,
  MAX_HEADER_BYTES,
  REQUEST_TIMEOUT_MS,
} from '../limits.ts';
import type { Call, Failure } from './call.ts';

export type Done = (failure: Failure | null, response?: object) => void;

export interface Method {
  readonly path: string;
  readonly needsToken: boolean;
  readonly maxBytes: number;
  serve(message: Buffer, client: Client | null, done: Done): void;
  serialize(response: object): Buffer;
}

interface Internals {
  readonly commonServerOptions: ServerOptions;
  readonly http2Servers: Map<Http2Server, unknown>;
}

const HTTP2_OPTIONS: ServerOptions = {
  settings: { maxConcurrentStreams: MAX_GRPC_STREAMS, maxHeaderListSize: MAX_HEADER_BYTES },
  // A client resets the stream of each call whose deadline expires. By default, 1,000 of those close the connection and fail
  // its other calls. We bound the work of canceled calls instead.
  streamResetBurst: MAX_GRPC_RESETS_PER_SECOND,
  streamResetRate: MAX_GRPC_RESETS_PER_SECOND,
};

/** Longer ones can overflow in the library, and then expire at once. The node's own timeouts come first anyway. */
const SHORT_TIMEOUT = /^(?:\d{1,8}[num]|\d{1,4}[SM])$/;

export class Dispatcher {
  readonly #server = new Server({
    'grpc.enable_channelz': 0,
    'grpc.keepalive_time_ms': GRPC_PING_INTERVAL_MS,
    'grpc.keepalive_timeout_ms': REQUEST_TIMEOUT_MS,
  });
  readonly #injector: ConnectionInjector;
  readonly #http2: Http2Server;
  readonly #start: (stream: Call['stream'], headers: Call['headers']) => void;
  /** The library can pass only headers to a handler, so each call gets an ID as its `:authority`. */
  readonly #calls = new Map<string, Call>();
  #lastId = 0;

  constructor(methods: Iterable<Method>) {
    for (const { path, serve, serialize } of methods) {
      const handle: handleUnaryCall<Buffer, object> = (unary, done) => {
        const call = this.#calls.get(unary.getHost());
        if (call?.isOpen) serve(unary.request, call.client, done);
      };
      this.#server.register(path, handle, serialize, (message) => message, 'unary');
    }
    const { commonServerOptions, http2Servers } = this.#server as unknown as Internals;
    Object.assign(commonServerOptions, HTTP2_OPTIONS);
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
    this.#http2 = http2Servers.keys().next().value as Http2Server;
    this.#start = this.#http2.listeners('stream')[0] as () => void;
    this.#http2.removeAllListeners('stream');
  }

  /** Starts HTTP/2 on `socket`. Returns null if a TLS client did not negotiate it. */
  connect(socket: Socket): ServerHttp2Session | null {
    if ('alpnProtocol' in socket && socket.alpnProtocol !== 'h2') return null;
    let session: ServerHttp2Session | null = null;
    this.#http2.once('session', (created) => {
      session = created;
    });
    this.#injector.injectConnection(socket);
    return session;
  }

  /** Replays a request that was read to its end. `message` includes its prefix. */
  run(call: Call, message: Buffer): void {
    const { stream, headers } = call;
    const id = String(++this.#lastId);
    this.#calls.set(id, call);
    stream.on('close', () => this.#calls.delete(id));
    // Other metadata is left out, because the library prints values that it finds invalid, and one is a secret.
    const used: Call['headers'] = {
      ':authority': id,
      ':path': headers[':path'],
      'content-type': headers['content-type'],
    };
    if (SHORT_TIMEOUT.test(String(headers['grpc-timeout']))) used['grpc-timeout'] = headers['grpc-timeout'];
    this.#start(stream, used);
    stream.emit('data', message);
    stream.emit('end');
  }

  close(): void {
    this.#injector.destroy();
    this.#server.forceShutdown();
  }
}
