/** The headers by which clients choose a node and their timeouts. */
import type { NodeService } from '../api/service.ts';
import { REQUEST_ROUND_TRIPS } from '../limits.ts';
import { type Headers, type HttpResponse, NO_HEADERS } from './response.ts';

export function leaderHeaders({ isLeader }: NodeService): Headers {
  return isLeader ? { 'Quorate-Leader': 'true' } : NO_HEADERS;
}

export function distanceHeaders({ minTimeout }: NodeService): Headers {
  return minTimeout === 0
    ? NO_HEADERS
    : { 'Quorate-Distance-Ms': `${Math.ceil(minTimeout / REQUEST_ROUND_TRIPS)}` };
}

/** Leaves errors alone, because gateways pass those on to end users. */
export function withDistance(service: NodeService, response: HttpResponse): HttpResponse {
  if (response.status !== 200 || service.minTimeout === 0) return response;
  return { ...response, headers: { ...response.headers, ...distanceHeaders(service) } };
}
