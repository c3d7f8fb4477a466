/** The headers by which clients choose a node and their timeouts. */
import type { NodeService } from '../../service/api/service.ts';
import type { Headers, HttpResponse } from './response.ts';

export function routingHeaders({ isLeader, farthest }: NodeService): Headers {
  return {
    ...(isLeader && { 'Quorate-Leader': 'true' }),
    ...(farthest > 0 && { 'Quorate-Distance-Ms': `${farthest}` }),
  };
}

/** Adds them only across regions. Leaves errors alone, because gateways pass those on to end users. */
export function withRouting(service: NodeService, response: HttpResponse): HttpResponse {
  if (response.status !== 200 || service.farthest === 0) return response;
  return { ...response, headers: { ...response.headers, ...routingHeaders(service) } };
}
