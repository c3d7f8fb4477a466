/** The HTTP requests of the operator's commands to a node. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { Readable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import type { Address } from '../cluster/configuration.ts';
import { ERROR_HEADER, type ErrorCode, isErrorCode } from '../error-codes.ts';
import { PeerAuthError } from '../net/challenge-response.ts';
import { checkCredentials, readCredentials } from '../net/credentials.ts';
import { type HttpResponse, httpRequest } from '../net/http-client.ts';
import { OPEN, Security } from '../net/security.ts';
import { peerUrl } from '../transport/peer-client.ts';

/** Milliseconds. A change of the nodes may be answered after 15 seconds. */
const TIMEOUT = { connect: 5_000, request: 60_000 };
/** A node answers these from its memory. If it takes longer, it hangs. */
const FAST = { paths: ['/config', '/readyz', '/dashboard/nodes'], timeout: { request: 5_000 } };

let agent = OPEN.agent({ keepAlive: true });

let usesTls = false;

/** From now on, a node is asked by TLS, and has to have a certificate by the authority in that file. */
export async function useTls(tlsCa: string): Promise<void> {
  const security = new Security(checkCredentials(await readCredentials({ tlsCa })));
  agent = security.agent({ keepAlive: true });
  usesTls = true;
}

/** The URL of a node for people, browsers and `fetchNode`. */
export function urlOf(node: Address, path = ''): string {
  const url = peerUrl(node, path);
  return usesTls ? url.replace('http:', 'https:') : url;
}

/**
 * `fetch` for the npm client, with URLs from `urlOf`. With TLS it goes through the agent, because the global `fetch`
 * can't use an intermediate CA as a trust anchor.
 */
export const fetchNode: typeof fetch = async (url, init = {}) => {
  if (!usesTls) return fetch(url, init);
  const { method, signal } = init;
  const headers = Object.fromEntries(new Headers(init.headers));
  const options = { method, headers, signal: signal ?? undefined, agent };
  const sent = request(String(url).replace('https:', 'http:'), options).end(init.body ?? undefined);
  // The body reports errors that come after the head.
  sent.on('error', () => {});
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return new Response(Readable.toWeb(response) as ReadableStream, {
    status: response.statusCode ?? 0,
    headers: Object.entries(response.headers).map(([name, value]): [string, string] => [name, String(value)]),
  });
};

export interface NodeResponse extends HttpResponse {
  /** Undefined on success, and for errors that come from a proxy. */
  readonly code: ErrorCode | undefined;
}

/** The node did not answer. A change that it was asked for may have happened. */
export class NoResponseError extends Error {
  override readonly name = 'NoAnswer';
  /** False if no connection was made, so the node cannot have acted on the request. */
  readonly mayHaveArrived: boolean;

  constructor(node: Address, code: string) {
    super(`${node} does not answer (${code}); --node ADDRESS asks another node`);
    this.mayHaveArrived = !['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN'].includes(code);
  }
}

/** The token of the operator. It is no option, because every user of this machine can read the list of processes. */
export const token = process.env.QUORATE_TOKEN?.trim() || undefined;
const AUTHORIZATION = token === undefined ? {} : { Authorization: `Bearer ${token}` };

/** With `json` the request is a POST. Rejects with a NoAnswer, or if the authority has not certified the node. */
export async function requestNode(
  node: Address,
  path: string,
  json?: unknown,
  accept?: string,
): Promise<NodeResponse> {
  try {
    const response = await httpRequest(peerUrl(node, path), {
      agent,
      json,
      headers: { ...AUTHORIZATION, accept },
      timeout: json === undefined && FAST.paths.includes(path) ? FAST.timeout : TIMEOUT,
    });
    const code = response.headers[ERROR_HEADER.toLowerCase()];
    return { ...response, code: isErrorCode(code) ? code : undefined };
  } catch (error) {
    if (error instanceof PeerAuthError)
      throw new Error(`${node} cannot prove to be a node: ${error.message}`);
    throw new NoResponseError(node, (error as NodeJS.ErrnoException).code ?? String(error));
  }
}

/** The node, or a proxy in front of it, cannot serve the request now. */
export class UnavailableError extends Error {
  override readonly name = 'Unavailable';
}

/** Resolves with an answer of status 200. Any other answer becomes an error with the node's message. */
export async function requestOk(node: Address, path: string, json?: unknown): Promise<NodeResponse> {
  return expectOk(node, await requestNode(node, path, json));
}

/** A node answers 503, and a proxy in front of it the others. */
const TRANSIENT = [408, 429, 502, 503, 504, 520];

/** Throws an UnavailableError if a retry may succeed. */
export function expectOk(node: Address, response: NodeResponse): NodeResponse {
  if (response.status === 200) return response;
  if (response.status === 401)
    throw new Error(`${node} needs a token: set QUORATE_TOKEN to one that it knows`);
  const reason = reasonIn(response) || `${node} answered ${response.status}`;
  throw TRANSIENT.includes(response.status) ? new UnavailableError(reason) : new Error(reason);
}

/** The fields of a JSON body. Empty for any other body. */
export function jsonOf({ body }: NodeResponse): Record<string, unknown> {
  try {
    return { ...JSON.parse(body) };
  } catch {
    return {};
  }
}

/** Empty for the error page of a proxy. */
function reasonIn({ body, headers }: NodeResponse): string {
  const type = String(headers['content-type']);
  if (type.startsWith('text/html')) return '';
  return type === 'application/problem+json' ? String(JSON.parse(body).detail) : body.trim();
}

/** Attempts of `insist`, and milliseconds between two. A node takes seconds to restart, or to join. */
const MAX_ATTEMPTS = 30;
const RETRY_DELAY_MS = 1_000;

/** Like `expect`, for requests that are safe to repeat. Waits for a node that restarts or has no majority, and says so. */
export function requestWithRetries(node: Address, path: string): Promise<NodeResponse> {
  return withRetries(() => requestOk(node, path));
}

/** Retries `attempt` while it rejects with a NoAnswer or an UnavailableError, up to TRIES times. */
export async function withRetries<T>(attempt: () => Promise<T>): Promise<T> {
  let lastMessage = '';
  for (let attempts = 1; ; attempts += 1) {
    try {
      return await attempt();
    } catch (error) {
      const isTransient = error instanceof NoResponseError || error instanceof UnavailableError;
      if (!isTransient || attempts === MAX_ATTEMPTS) throw error;
      if (error.message !== lastMessage) console.error(`Waiting: ${error.message}`);
      lastMessage = error.message;
    }
    await pause(RETRY_DELAY_MS);
  }
}
