/** The HTTP client that nodes and the command line use for requests to a node. It never retries or follows redirects. */
import { once } from 'node:events';
import type { Agent, IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import got, { type Method, type PlainResponse, RequestError } from 'got';
import { PeerAuthError } from './peer-auth-error.ts';

export interface HttpRequest {
  /** From `Security.agent`, which adds TLS and authentication. Node's global agent could go through a proxy. */
  readonly agent: Agent;
  /** The default is POST with a body, and GET without one. */
  readonly method?: Method | undefined;
  readonly json?: unknown;
  readonly headers: Readonly<Record<string, string | undefined>>;
  /** Milliseconds to establish the connection, and for the whole request. */
  readonly timeout?: { readonly connect?: number; readonly request?: number };
  /** The request is aborted if the response body is longer. */
  readonly maxBytes?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface ReceivedResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

const ONE_EXCHANGE = {
  retry: { limit: 0 },
  decompress: false,
  followRedirect: false,
  throwHttpErrors: false,
};

/**
 * Resolves for any status. Rejects with a PeerAuthError if the node fails authentication, and otherwise with an error
 * that has a `code`, such as ECONNREFUSED or ETIMEDOUT.
 */
export async function httpRequest(url: string, options: HttpRequest): Promise<ReceivedResponse> {
  const { agent, json, headers, timeout = {}, maxBytes = Infinity, signal } = options;
  const tooLong = new AbortController();
  try {
    const response = await got(url, {
      method: options.method ?? (json === undefined ? 'GET' : 'POST'),
      ...(json === undefined ? {} : { json }),
      agent: { http: agent },
      headers,
      timeout,
      ...ONE_EXCHANGE,
      signal: signal === undefined ? tooLong.signal : AbortSignal.any([signal, tooLong.signal]),
    }).on('downloadProgress', ({ transferred }) => {
      if (transferred > maxBytes) tooLong.abort();
    });
    return { status: response.statusCode, headers: response.headers, body: response.body };
  } catch (error) {
    throw unwrapped(error);
  }
}

export interface StreamRequest extends Pick<HttpRequest, 'agent' | 'headers'> {
  /** The default is GET. */
  readonly method?: string | undefined;
  readonly body?: string | undefined;
  /** The longest silence, in milliseconds. */
  readonly idleTimeout?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface StreamedResponse extends Omit<ReceivedResponse, 'body'> {
  /** Read it to the end, or destroy it. */
  readonly body: Readable;
}

/** Like `httpRequest`, but resolves as soon as the headers arrive. Later errors surface through the body. */
export async function httpStream(url: string, options: StreamRequest): Promise<StreamedResponse> {
  const { agent, method = 'GET', headers, body = '', idleTimeout, signal } = options;
  const stream = got.stream(url, {
    method: method as Method,
    // With a string as the body, Node.js would encode the headers as UTF-8 too, instead of one byte per character.
    ...(method !== 'GET' && { body: Buffer.from(body) }),
    agent: { http: agent },
    headers,
    timeout: idleTimeout === undefined ? {} : { socket: idleTimeout },
    ...ONE_EXCHANGE,
    signal,
  });
  stream.on('error', () => {});
  try {
    const [response] = (await once(stream, 'response')) as [PlainResponse];
    return { status: response.statusCode, headers: response.headers, body: stream };
  } catch (error) {
    throw unwrapped(error);
  }
}

function unwrapped(error: unknown): unknown {
  return error instanceof RequestError && error.cause instanceof PeerAuthError ? error.cause : error;
}
