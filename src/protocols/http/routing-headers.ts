/** The headers by which clients choose a node and their timeouts. */
import type { IncomingHttpHeaders } from 'node:http';
import type { NodeService } from '../../service/api/service.ts';
import type { Headers, HttpResponse } from './response.ts';

export function routingHeaders({ isLeader, farthest }: NodeService): Headers {
  return {
    ...(isLeader && { 'Quorate-Leader': 'true' }),
    ...(farthest > 0 && { 'Quorate-Distance-Ms': `${farthest}` }),
  };
}

/** Within a data center, only a busy client can use them, and that is the kind that sends sequences. */
export function needsRouting({ farthest }: NodeService, headers: IncomingHttpHeaders): boolean {
  return farthest > 0 || headers['idempotency-sequence'] !== undefined;
}

/** Leaves errors alone, because gateways pass those on to end users. */
export function withRouting(
  service: NodeService,
  headers: IncomingHttpHeaders,
  response: HttpResponse,
): HttpResponse {
  if (response.status !== 200 || !needsRouting(service, headers)) return response;
  return { ...response, headers: { ...response.headers, ...routingHeaders(service) } };
}
