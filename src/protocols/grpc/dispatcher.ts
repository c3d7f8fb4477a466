/**
 * Runs calls on @grpc/grpc-js, which sends the responses. Its API has no access to HTTP/2 streams or
 * options, which our limits need, so this file, and no other, uses two of its private fields.
 */
import type { Http2Server, ServerHttp2Session, ServerOptions } from 'node:http2';
import type { Duplex } from 'node:stream';
import {
  type ConnectionInjector,
  Metadata,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  status,
} from '@grpc/grpc-js';
import type { Clock } from '../../base/clock.ts';
import { MAX_GRPC_STREAMS, MAX_HEADER_BYTES } from '../../base/limits.ts';
import type { GrpcCall, GrpcFailure } from './call.ts';

/** Calls that a connection may cancel per second, which is more than a node can serve. */
const MAX_GRPC_RESETS_PER_SECOND = 100_000;

export type GrpcRespond = (failure: GrpcFailure | null, response?: object) => void;

export interface Method {
  readonly path: string;
  readonly needsToken: boolean;
  readonly maxBytes: number;
  /** Returns how many descriptors the message has. */
  serve(message: Buffer, call: GrpcCall, done: GrpcRespond): number;
  serialize(response: object): Buffer;
}

/** By path. */
export type Methods = ReadonlyMap<string | undefined, Method>;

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

/** Longer ones can overflow a timer, and then expire at once. The node's own timeouts come first anyway. */
const MAX_TIMEOUT_MS = 99_999_999;

const OK = { code: status.OK, details: '' };
const EXPIRED = { code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' };

function unused(): void {}

export class Dispatcher {
  readonly #server = new Server({
    'grpc.enable_channelz': 0,
    // The request has been read already, so take over each call instead of starting a handler that would wait for it.
    interceptors: [
      (_, call) => {
        this.#intercepted.push(call);
        return new ServerInterceptingCall(call, { start: unused });
      },
    ],
  });
  readonly #injector: ConnectionInjector;
  readonly #http2: Http2Server;
  readonly #start: (stream: GrpcCall['stream'], headers: GrpcCall['headers']) => void;
  readonly #intercepted: ServerInterceptingCallInterface[] = [];
  readonly #methods: Methods;
  readonly #clock: Clock;

  constructor(methods: Methods, clock: Clock) {
    this.#clock = clock;
    this.#methods = methods;
    for (const { path, serialize } of methods.values())
      this.#server.register(path, unused, serialize, unused, 'unary');
    const { commonServerOptions, http2Servers } = this.#server as unknown as Internals;
    Object.assign(commonServerOptions, HTTP2_OPTIONS);
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
    this.#http2 = http2Servers.keys().next().value as Http2Server;
    this.#start = this.#http2.listeners('stream')[0] as () => void;
    this.#http2.removeAllListeners('stream');
  }

  /** Starts HTTP/2 on `wire`. */
  connect(wire: Duplex): ServerHttp2Session {
    let session!: ServerHttp2Session;
    this.#http2.once('session', (created) => {
      session = created;
    });
    this.#injector.injectConnection(wire);
    return session;
  }

  /** Runs a call whose request was `message`, and sends the response. Returns how many descriptors it has. */
  run(request: GrpcCall, message: Buffer): number {
    const { stream, headers, remainingMs } = request;
    // Other metadata is left out, because the library prints values that it finds invalid, and one is a secret.
    const used: GrpcCall['headers'] = {
      ':path': headers[':path'],
      'content-type': headers['content-type'],
    };
    this.#start(stream, used);
    const call = this.#intercepted.pop();
    // The library has rejected the content type.
    if (call === undefined) return 0;
    const method = this.#methods.get(headers[':path']) as Method;
    const deadline =
      remainingMs < MAX_TIMEOUT_MS
        ? this.#clock.setTimeout(() => call.sendStatus(EXPIRED), Math.ceil(remainingMs)).unref()
        : null;
    return method.serve(message, request, (failure, response) => {
      this.#clock.clear(deadline);
      if (failure === null) call.sendMessage(response, unused);
      call.sendStatus(
        failure ? { ...failure, metadata: Metadata.fromHttp2Headers(failure.metadata ?? {}) } : OK,
      );
    });
  }

  close(): void {
    this.#injector.destroy();
    this.#server.forceShutdown();
  }
}
