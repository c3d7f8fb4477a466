/** Short HTTP requests to peers, outside the links. */
import got, { RequestError } from 'got';
import { hostAndPort, nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { MAX_PEER_RESPONSE_BYTES, PEER_REQUEST_TIMEOUT_MS } from '../limits.ts';
import { PeerAuthError } from '../net/challenge-response.ts';
import { OPEN, type Security } from '../net/security.ts';
import { FORBIDDEN, HELLO_HEADER } from './hello.ts';

export function peerUrl(node: Address, path: string): string {
  return `http://${hostAndPort(nodeEndpoint(node))}${path}`;
}

export interface PeerResponse {
  readonly status: number;
  readonly body: string;
  /** The peer's hello, still encoded. */
  readonly hello: unknown;
}

export interface PeerRequest {
  /** The body of a POST. Without it the request is a GET. */
  readonly json?: unknown;
  readonly hello?: string;
  readonly authorization?: string | undefined;
  readonly accept?: string;
  readonly timeoutMs?: number;
}

/**
 * Never rejects. Null if no answer came in time, or one of more than MAX_PEER_RESPONSE_BYTES bytes. The status is also
 * FORBIDDEN if this node did not ask, because the other one cannot prove to be a node of the cluster.
 */
export type RequestPeer = (
  node: Address,
  path: string,
  inquiry?: PeerRequest,
) => Promise<PeerResponse | null>;

export interface PeerClient {
  readonly requestPeer: RequestPeer;
  /** Aborts open requests and waits until they have ended. */
  close(): Promise<void>;
}

export function createPeerClient(security: Security = OPEN): PeerClient {
  const agent = { http: security.agent({ keepAlive: false }) };
  const closing = new AbortController();
  const underWay = new Set<Promise<unknown>>();

  async function ask(node: Address, path: string, inquiry: PeerRequest): Promise<PeerResponse | null> {
    const { json, hello, authorization, accept, timeoutMs = PEER_REQUEST_TIMEOUT_MS } = inquiry;
    const tooLong = new AbortController();
    try {
      const request = got(peerUrl(node, path), {
        ...(json === undefined ? {} : { method: 'POST', json }),
        headers: { [HELLO_HEADER]: hello, authorization, accept },
        retry: { limit: 0 },
        timeout: { request: timeoutMs },
        decompress: false,
        followRedirect: false,
        throwHttpErrors: false,
        agent,
        signal: AbortSignal.any([closing.signal, tooLong.signal]),
      });
      request.on('downloadProgress', ({ transferred }) => {
        if (transferred > MAX_PEER_RESPONSE_BYTES) tooLong.abort();
      });
      const { statusCode, body, headers } = await request;
      return { status: statusCode, body, hello: headers[HELLO_HEADER] };
    } catch (error) {
      const cause = error instanceof RequestError ? error.cause : null;
      if (!(cause instanceof PeerAuthError)) return null;
      const body = `${node} cannot prove to be a node of this cluster: ${cause.message}`;
      return { status: FORBIDDEN, body, hello: undefined };
    }
  }

  return {
    requestPeer(node, path, inquiry = {}) {
      const asked = ask(node, path, inquiry).finally(() => underWay.delete(asked));
      underWay.add(asked);
      return asked;
    },
    async close() {
      closing.abort();
      await Promise.all(underWay);
    },
  };
}
