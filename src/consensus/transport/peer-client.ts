/** Short HTTP requests to peers, for anything that must work without a link. */

import type { Clock } from '../../base/clock.ts';
import { httpRequest } from '../../base/net/http-client.ts';
import { PeerAuthError } from '../../base/net/peer-auth-error.ts';
import { OPEN, type Security } from '../../base/security/security.ts';
import { nodeEndpoint, peerUrl } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { peerTimeouts } from '../cluster/peer-timeouts.ts';
import { AwakeTimer } from './awake-timer.ts';
import { FORBIDDEN, HELLO_HEADER } from './hello.ts';

/** The size of a peer's response. Real responses are smaller. */
export const MAX_PEER_RESPONSE_BYTES = 65_536;

export interface PeerResponse {
  readonly status: number;
  readonly body: string;
  /** The peer's hello, still encoded. */
  readonly hello: unknown;
}

export interface PeerRequest {
  /** The body of a POST. Without it, the request is a GET. */
  readonly json?: unknown;
  readonly hello?: string;
  readonly authorization?: string | undefined;
  readonly accept?: string;
  /** The largest response to accept. The default is MAX_PEER_RESPONSE_BYTES. */
  readonly maxBytes?: number;
  /**
   * A deadline for the whole request. Without it, the request first waits for a lookup of the node's name, because the
   * caller may not retry, and then has `PeerTimeouts.request` for each round trip.
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * Never rejects. Resolves with null on a network error, a timeout, or a response over `maxBytes`. If the
 * peer fails authentication, the request is not sent and the status is FORBIDDEN.
 */
export type RequestPeer = (
  node: Address,
  path: string,
  request?: PeerRequest,
) => Promise<PeerResponse | null>;

export interface PeerClient {
  readonly requestPeer: RequestPeer;
  /** Aborts the requests in flight, and waits for them to settle. */
  close(): Promise<void>;
}

export function createPeerClient(
  clock: Clock,
  security: Security = OPEN,
  timeouts = peerTimeouts(),
): PeerClient {
  const inFlight = new Map<AbortController, Promise<unknown>>();
  let isClosed = false;

  async function send(
    node: Address,
    path: string,
    request: PeerRequest,
    controller: AbortController,
  ): Promise<PeerResponse | null> {
    const { json, hello, authorization, accept = 'text/plain', timeoutMs } = request;
    const { signal } = controller;
    const hasDeadline = timeoutMs !== undefined;
    let timer: AwakeTimer | undefined;
    const agent = security.agent({ keepAlive: false, connected: () => hasDeadline || timer?.restart() });
    try {
      if (!hasDeadline) await security.resolver?.refresh(nodeEndpoint(node).host, signal);
      timer = new AwakeTimer(clock, timeoutMs ?? timeouts.request, () => controller.abort());
      const { status, body, headers } = await httpRequest(peerUrl(node, path), {
        agent,
        json,
        headers: { [HELLO_HEADER]: hello, authorization, accept },
        maxBytes: request.maxBytes ?? MAX_PEER_RESPONSE_BYTES,
        signal,
      });
      return { status, body, hello: headers[HELLO_HEADER] };
    } catch (cause) {
      if (!(cause instanceof PeerAuthError)) return null;
      const body = `${node} failed peer authentication: ${cause.message}`;
      return { status: FORBIDDEN, body, hello: undefined };
    } finally {
      timer?.cancel();
      agent.destroy();
    }
  }

  return {
    requestPeer(node, path, request = {}) {
      if (isClosed) return Promise.resolve(null);
      const controller = new AbortController();
      const response = send(node, path, request, controller).finally(() => inFlight.delete(controller));
      inFlight.set(controller, response);
      return response;
    },
    async close() {
      isClosed = true;
      for (const controller of inFlight.keys()) controller.abort();
      await Promise.all(inFlight.values());
    },
  };
}
