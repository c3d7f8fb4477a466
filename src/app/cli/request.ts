/** HTTP requests from CLI commands to a node. */

import type { Agent } from 'node:http';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { SecureContext } from 'node:tls';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { ERROR_HEADER, type ErrorCode, isErrorCode } from '../../base/error-codes.ts';
import {
  httpRequest,
  httpStream,
  type ReceivedResponse,
  type StreamedResponse,
} from '../../base/net/http-client.ts';
import { PeerAuthError } from '../../base/net/peer-auth-error.ts';
import { checkCredentials, NO_CREDENTIALS, readCredentials } from '../../base/security/credentials.ts';
import { clientContext } from '../../base/security/handshake.ts';
import { OPEN, Security } from '../../base/security/security.ts';
import { type Address, peerUrl } from '../../consensus/index.ts';
import { forCommandLine } from './advice.ts';
import { isUrl, type Target } from './targets.ts';

/** In milliseconds. A membership change can take 15 seconds to respond. */
const TIMEOUT = { connect: 5_000, request: 60_000 };
/** A node serves these paths from memory, so a slow response means that it is hung. */
const FAST = {
  paths: ['/config', '/livez', '/readyz', '/dashboard/nodes', '/top'],
  timeoutMs: 5_000,
};

const plainAgent = OPEN.agent({ keepAlive: true });
let tlsAgent: Agent | undefined;
/** Trusts the CA in --tls-ca, if there is one. */
export let secureContext: SecureContext | undefined;
/** The scheme of an address that is not a URL. */
let defaultScheme = 'http:';

/** Makes TLS the default. Nodes must present a certificate issued by the CA in the file `tlsCa`. */
export async function useTls(tlsCa: string): Promise<void> {
  const credentials = checkCredentials(await readCredentials({ tlsCa }));
  secureContext = credentials.tls?.context;
  tlsAgent = new Security(credentials).agent({ keepAlive: true });
  defaultScheme = 'https:';
}

/** Otherwise a handshake with a hung node would delay the exit. */
export function disconnect(): void {
  tlsAgent?.destroy();
}

/** A node's URL, for display and for `fetchNode`. */
export function urlOf(node: Target, path = ''): string {
  return isUrl(node) ? `${node}${path}` : peerUrl(node, path).replace('http:', defaultScheme);
}

/** How to reach a member that `source` has named. It gets the same scheme, so that the token stays encrypted. */
export function peerOf(source: Target, member: Address): Target {
  return isUrl(source) ? peerUrl(member, '').replace('http:', new URL(source).protocol) : member;
}

/** The agent for a URL, and the URL to use with it. That always starts with `http:`, because the agent adds TLS. */
function routeTo(url: string): { readonly url: string; readonly agent: Agent } {
  const { protocol, hostname, port, pathname, search } = new URL(url);
  if (protocol === 'http:') return { url, agent: plainAgent };
  // Without --tls-ca, trust the CAs that Node.js trusts.
  tlsAgent ??= new Security({
    ...NO_CREDENTIALS,
    tls: { pem: {}, context: clientContext({}), expiresAt: null },
  }).agent({ keepAlive: true });
  return { url: `http://${hostname}:${port || 443}${pathname}${search}`, agent: tlsAgent };
}

/** `Response` throws if one of these statuses comes with a body. */
const WITHOUT_BODY = [204, 205, 304];

/** `fetch` for the npm client, with URLs from `urlOf`. The global one can't use an intermediate CA as a trust anchor. */
export const fetchNode: typeof fetch = async (input, init = {}) => {
  const { url, agent } = routeTo(String(input));
  const { status, headers, body } = await httpStream(url, {
    agent,
    method: init.method,
    headers: Object.fromEntries(new Headers(init.headers)),
    body: init.body?.toString(),
    signal: init.signal ?? undefined,
  }).catch((error: unknown) => {
    // This is how the client recognizes a request that was never sent.
    if (error instanceof PeerAuthError) Object.assign(error.cause ?? {}, { syscall: 'connect' });
    throw error;
  });
  const isEmpty = WITHOUT_BODY.includes(status);
  if (isEmpty) body.resume();
  return new Response(isEmpty ? null : (Readable.toWeb(body) as ReadableStream), {
    status,
    headers: Object.entries(headers).map(([name, value]): [string, string] => [name, String(value)]),
  });
};

export interface NodeResponse extends ReceivedResponse {
  /** Undefined on success, and for errors that come from a proxy. */
  readonly code: ErrorCode | undefined;
}

/** The node did not respond. If the request was a write, it may have been applied. */
export class NoResponseError extends Error {
  override readonly name = 'NoResponseError';
  /** False if no connection was made, so the node cannot have acted on the request. */
  readonly mayHaveArrived: boolean;
  readonly code: string;

  constructor(node: Target, code: string) {
    super(`${node} did not respond (${code})`);
    this.code = code;
    this.mayHaveArrived = !['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN'].includes(code);
  }
}

/** There is no option for the token, because command lines are visible to every user of the machine. */
export const token = process.env.QUORATE_TOKEN?.trim() || undefined;

/** A token that can't be a header would make every node look unreachable. */
export function checkToken(): void {
  if (token !== undefined && /[^ -~]/.test(token))
    throw new Error(
      'QUORATE_TOKEN must be one line of ASCII. If it comes from a UTF-16 file, save that as UTF-8',
    );
}

const AUTHORIZATION = token === undefined ? {} : { Authorization: `Bearer ${token}` };

interface NodeRequest {
  readonly method?: 'PUT';
  readonly json?: unknown;
  readonly accept?: string;
  /** Gives up on the node, which is reported as a timeout. */
  readonly signal?: AbortSignal | undefined;
  readonly clock?: Clock;
}

/**
 * Sends a GET by default, or a POST if `json` is given. Rejects with a NoResponseError, or if the node's certificate is not
 * trusted.
 */
export async function requestNode(
  node: Target,
  path: string,
  { method, json, accept = 'text/plain', signal, clock = SYSTEM_CLOCK }: NodeRequest = {},
): Promise<NodeResponse> {
  const { url, agent } = routeTo(urlOf(node, path));
  const isFast = json === undefined && FAST.paths.includes(path.replace(/\?.*/, ''));
  const late = new AbortController();
  const timer = clock.setTimeout(() => late.abort(), isFast ? FAST.timeoutMs : TIMEOUT.request);
  try {
    const response = await httpRequest(url, {
      method,
      signal: signal === undefined ? late.signal : AbortSignal.any([signal, late.signal]),
      agent,
      json,
      headers: { ...AUTHORIZATION, accept },
      timeout: { connect: TIMEOUT.connect },
    });
    return withCode(response);
  } catch (error) {
    throw requestError(node, error);
  } finally {
    clock.clear(timer);
  }
}

function withCode(response: ReceivedResponse): NodeResponse {
  const code = response.headers[ERROR_HEADER.toLowerCase()];
  return { ...response, code: isErrorCode(code) ? code : undefined };
}

function requestError(node: Target, error: unknown): Error {
  if (error instanceof PeerAuthError) return new Error(`${node} failed authentication: ${error.message}`);
  const { code = String(error) } = error as NodeJS.ErrnoException;
  return new NoResponseError(node, code === 'ERR_ABORTED' ? 'ETIMEDOUT' : code);
}

/** Like `requestOk` for a GET, but resolves as soon as the headers arrive. The timeout applies to each silence. */
export async function streamFrom(
  node: Target,
  path: string,
  signal?: AbortSignal,
): Promise<StreamedResponse> {
  const { url, agent } = routeTo(urlOf(node, path));
  const fail = (error: unknown) => Promise.reject(requestError(node, error));
  const options = { agent, signal, headers: AUTHORIZATION, idleTimeout: TIMEOUT.request };
  const response = await httpStream(url, options).catch(fail);
  if (response.status !== 200)
    expectOk(node, withCode({ ...response, body: await text(response.body).catch(fail) }));
  return response;
}

/** The node, or a proxy in front of it, cannot serve the request now. */
export class UnavailableError extends Error {
  override readonly name = 'Unavailable';
}

export class ForbiddenError extends Error {}

/** Whether a later attempt or another node may succeed. */
export function isTransient(error: unknown): error is NoResponseError | UnavailableError {
  return error instanceof NoResponseError || error instanceof UnavailableError;
}

/** Whether a write may have been applied despite this error. Only a node's own 503 rules that out, not a proxy's. */
export function isInDoubt({ status, code }: NodeResponse): boolean {
  return status >= 500 && (status !== 503 || code === undefined);
}

/** Like `requestNode`, but rejects with the node's message unless the status is 200. */
export async function requestOk(node: Target, path: string, request?: NodeRequest): Promise<NodeResponse> {
  return expectOk(node, await requestNode(node, path, request));
}

/** Statuses that are worth retrying. A node never sends 429, 502 or 504, but a proxy in front of it can. */
const TRANSIENT = [408, 429, 502, 503, 504, 520];

/** Throws an UnavailableError if a retry may succeed. */
export function expectOk(node: Target, response: NodeResponse): NodeResponse {
  if (response.status === 200) return response;
  if (response.status === 401) throw new Error(`${node} requires a valid token: set QUORATE_TOKEN`);
  const reason = reasonIn(response) || `${node} returned ${response.status}`;
  if (response.status === 403) throw new ForbiddenError(reason);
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

/** The error message in a response. Empty for a proxy's HTML error page. */
export function reasonIn({ body, headers }: NodeResponse): string {
  const type = String(headers['content-type']);
  if (type.startsWith('text/html')) return '';
  const reason = type === 'application/problem+json' ? String(JSON.parse(body).detail) : body.trim();
  return forCommandLine(reason);
}

/** Enough attempts for a node to restart or join, which takes seconds. */
const MAX_ATTEMPTS = 30;
const RETRY_DELAY_MS = 1_000;
/** Counts from the first failure. An attempt at a hung node takes a minute. */
const MAX_RETRY_MS = 180_000;

/** Retries `attempt` while it rejects with a NoResponseError or an UnavailableError, and prints each reason that isn't in `printed` yet. */
export async function withRetries<T>(
  attempt: () => Promise<T>,
  printed = new Set<string>(),
  clock = SYSTEM_CLOCK,
): Promise<T> {
  let deadline: number | undefined;
  for (let attempts = 1; ; attempts += 1) {
    try {
      return await attempt();
    } catch (error) {
      deadline ??= clock.monotonic() + MAX_RETRY_MS;
      if (!isTransient(error) || attempts === MAX_ATTEMPTS || clock.monotonic() >= deadline) throw error;
      if (!printed.has(error.message)) console.error(`Waiting: ${error.message}`);
      printed.add(error.message);
    }
    await clock.pause(RETRY_DELAY_MS);
  }
}
