/** The HTTP client that nodes and the command line use for requests to a node. It never retries or follows redirects. */
import type { Agent, IncomingHttpHeaders } from 'node:http';
import got, { RequestError } from 'got';
import { PeerAuthError } from './challenge-response.ts';

export interface HttpRequest {
  /** From `Security.agent`, which adds TLS and authentication. Node's global agent could go through a proxy. */
  readonly agent: Agent;
  /** The body of a POST. Without it, the request is a GET. */
  readonly json?: unknown;
  readonly headers: Readonly<Record<string, string | undefined>>;
  /** Milliseconds to establish the connection, and for the whole request. */
  readonly timeout?: { readonly connect?: number; readonly request: number };
  /** The request is aborted if the response body is longer. */
  readonly maxBytes?: number;
  readonly signal?: AbortSignal;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/**
 * Resolves for any status. Rejects with a PeerAuthError if the node fails authentication, and otherwise with an error
 * that has a `code`, such as ECONNREFUSED or ETIMEDOUT.
 */
export async function httpRequest(url: string, options: HttpRequest): Promise<HttpResponse> {
  const { agent, json, headers, timeout = {}, maxBytes = Infinity, signal } = options;
  const tooLong = new AbortController();
  try {
    const response = await got(url, {
      ...(json === undefined ? {} : { method: 'POST', json }),
      agent: { http: agent },
      headers,
      timeout,
      retry: { limit: 0 },
      decompress: false,
      followRedirect: false,
      throwHttpErrors: false,
      signal: signal === undefined ? tooLong.signal : AbortSignal.any([signal, tooLong.signal]),
    }).on('downloadProgress', ({ transferred }) => {
      if (transferred > maxBytes) tooLong.abort();
    });
    return { status: response.statusCode, headers: response.headers, body: response.body };
  } catch (error) {
    throw error instanceof RequestError && error.cause instanceof PeerAuthError ? error.cause : error;
  }
}
