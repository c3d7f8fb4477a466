/** Short HTTP requests to peers, outside the links. */
import { hostAndPort, nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { MAX_PEER_RESPONSE_BYTES, PEER_REQUEST_TIMEOUT_MS } from '../limits.ts';
import { PeerAuthError } from '../net/challenge-response.ts';
import { httpRequest } from '../net/http-client.ts';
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
  const agent = security.agent({ keepAlive: false });
  const closing = new AbortController();
  const underWay = new Set<Promise<unknown>>();

  async function ask(node: Address, path: string, inquiry: PeerRequest): Promise<PeerResponse | null> {
    const { json, hello, authorization, accept, timeoutMs = PEER_REQUEST_TIMEOUT_MS } = inquiry;
    try {
      const { status, body, headers } = await httpRequest(peerUrl(node, path), {
        agent,
        json,
        headers: { [HELLO_HEADER]: hello, authorization, accept },
        timeout: { request: timeoutMs },
        maxBytes: MAX_PEER_RESPONSE_BYTES,
        signal: closing.signal,
      });
      return { status, body, hello: headers[HELLO_HEADER] };
    } catch (cause) {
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
