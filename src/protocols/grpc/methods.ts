/** The methods that the gRPC port serves. */

import { fileURLToPath } from 'node:url';
import { status } from '@grpc/grpc-js';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import protobuf from 'protobufjs';
import { MAX_DESCRIPTORS_PER_CALL, MAX_GRPC_MESSAGE_BYTES, sharesOf } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { Gate } from '../../base/overload/gate.ts';
import { Pool } from '../../base/overload/pool.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { gatewayLogs } from '../../service/api/decision.ts';
import { OVERLOADED } from '../../service/api/reasons.ts';
import type { Api } from '../../service/api/service.ts';
import type { Client } from '../../service/auth/access.ts';
import type { ProtocolMetrics } from '../../service/statistics/metrics.ts';
import { CALL_BYTES, type GrpcCall, type GrpcFailure, overloadFailure } from './call.ts';
import type { GrpcRespond, Method } from './dispatcher.ts';
import {
  type RateLimitRequest,
  REQUEST_ID_HEADER,
  shouldRateLimit,
  unmatchedReporter,
} from './rate-limit.ts';

/** The tags and lengths in a request. Each entry of a descriptor has six. */
const MAX_GRPC_VARINTS = 32_768;
/** A health check, which needs no token. */
export const MAX_GRPC_HEALTH_BYTES = 1_024;
/** The share of the gRPC buffers for calls that wait for the cluster, even if they were canceled. */
const GRPC_IN_FLIGHT_SHARE = 0.5;

export interface MethodOptions extends Api {
  readonly metrics: ProtocolMetrics;
  readonly log: Log;
  readonly gate?: Gate;
  /** Called for each call that is shed. */
  readonly onShed?: () => void;
  /** Bytes that calls may hold while they wait for the cluster. Defaults to a share of the node's gRPC budget. */
  readonly inFlightLimit?: number;
  onError(error: unknown): void;
}

type MethodHandler<Request> = (request: Request, done: GrpcRespond, call: GrpcCall, length: number) => void;

const RATE_LIMIT_SERVICE = 'envoy.service.ratelimit.v3.RateLimitService';
export const SHOULD_RATE_LIMIT = load<RateLimitRequest>(
  new URL('./rate-limit.proto', import.meta.url),
  RATE_LIMIT_SERVICE,
  'ShouldRateLimit',
);
export const HEALTH_CHECK = load<{ service: string }>(
  new URL('./health.proto', import.meta.url),
  'grpc.health.v1.Health',
  'Check',
);

/** Estimated bytes of a descriptor's operation in flight. */
const DESCRIPTOR_BYTES = 2_048;
const TOO_MANY_CALLS = 'too many calls are in flight on this node; nothing was changed';
const INTERNAL_ERROR: GrpcFailure = { code: status.INTERNAL, details: 'internal error' };
const MALFORMED: GrpcFailure = { code: status.INTERNAL, details: 'cannot decode the message' };
const TOO_MANY_FIELDS: GrpcFailure = {
  code: status.RESOURCE_EXHAUSTED,
  details: 'the message has too many fields',
};

/** Two bytes can decode to an object, so the size of a message alone would allow half a million of them. */
class BoundedReader extends protobuf.BufferReader {
  remaining = MAX_GRPC_VARINTS;

  override uint32(): number {
    if (--this.remaining < 0) throw new RangeError(TOO_MANY_FIELDS.details);
    return super.uint32();
  }
}

function load<Request>(file: URL, service: string, method: string) {
  const services = loadSync(fileURLToPath(file), { defaults: true, longs: BigInt });
  return (services[service] as ServiceDefinition)[method] as MethodDefinition<object, object, Request>;
}

export function createMethods(options: MethodOptions): Method[] {
  const bind = <Request>(
    definition: MethodDefinition<object, object, Request>,
    handle: MethodHandler<Request>,
    countDescriptors: (request: Request) => number = () => 0,
  ) => ({
    path: definition.path,
    serialize: definition.responseSerialize,
    serve(message: Buffer, call: GrpcCall, done: GrpcRespond) {
      const reader = new BoundedReader(message);
      let request: Request;
      try {
        // proto-loader passes its argument to protobufjs, which also accepts a reader.
        request = definition.requestDeserialize(reader as unknown as Buffer);
      } catch {
        done(reader.remaining < 0 ? TOO_MANY_FIELDS : MALFORMED);
        return 0;
      }
      try {
        handle(request, done, call, message.length);
      } catch (error) {
        options.onError(error);
        done(INTERNAL_ERROR);
      }
      return countDescriptors(request);
    },
  });
  return [
    {
      ...bind(SHOULD_RATE_LIMIT, rateLimiter(options), ({ descriptors }) => descriptors.length),
      needsToken: true,
      maxBytes: MAX_GRPC_MESSAGE_BYTES,
    },
    { ...bind(HEALTH_CHECK, healthChecker(options)), needsToken: false, maxBytes: MAX_GRPC_HEALTH_BYTES },
  ];
}

/** An empty name stands for the whole server. */
function healthChecker({ service }: Api): MethodHandler<{ service: string }> {
  return ({ service: name }, done) => {
    if (name === '' || name === RATE_LIMIT_SERVICE)
      done(null, { status: service.readiness().ready ? 'SERVING' : 'NOT_SERVING' });
    else done({ code: status.NOT_FOUND, details: `the service must be empty or ${RATE_LIMIT_SERVICE}` });
  };
}

/** Canceling a call frees its stream but can't stop its writes, so a call counts as in flight until they end. */
function rateLimiter(options: MethodOptions): MethodHandler<RateLimitRequest> {
  const { service, metrics, inFlightLimit = MEMORY.grpcBytes * GRPC_IN_FLIGHT_SHARE } = options;
  const { gate = new Gate(service.clock), onShed, onError } = options;
  const logs = gatewayLogs(options.log, service.clock);
  const onUnmatched = unmatchedReporter(metrics.policies, options.log, service.clock);
  const pool = new Pool('bytes in flight', sharesOf(inFlightLimit));
  return (request, done, call, length) => {
    const client = call.client as Client;
    if (pool.refusal(client) !== null) return done(overloadFailure(service, TOO_MANY_CALLS));
    const descriptors = Math.min(request.descriptors.length, MAX_DESCRIPTORS_PER_CALL);
    const bytes = CALL_BYTES + 2 * length + descriptors * DESCRIPTOR_BYTES;
    const requestId = call.headers[REQUEST_ID_HEADER]?.toString();
    const context = {
      service,
      client,
      execute: client.limit(options),
      metrics,
      logs,
      onUnmatched,
      requestId,
    };
    pool.add(client, bytes);
    const respond: GrpcRespond = (failure, response) => {
      gate.leave(ticket);
      pool.release(client, bytes);
      // The library throws on half of a surrogate pair, with which a shortened name can end.
      done(failure && { ...failure, details: failure.details.toWellFormed() }, response);
    };
    const start = () => {
      try {
        if (ticket.state === 'granted' && !call.isAbandoned)
          return shouldRateLimit(request, context, respond);
        onShed?.();
        respond(overloadFailure(service, OVERLOADED.reason));
      } catch (error) {
        onError(error);
        respond(INTERNAL_ERROR);
      }
    };
    const ticket = gate.enter(client, 'single', Math.max(1, descriptors), call, start);
    if (ticket.state !== 'waiting') start();
  };
}
