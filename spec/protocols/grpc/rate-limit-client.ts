/** Calls the rate limit service with grpc-js, and returns its responses as text that is easy to compare. */
import { fileURLToPath } from 'node:url';
import { Client, credentials, Metadata, status } from '@grpc/grpc-js';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import type { ExecutionContext } from 'ava';
import type { RateLimitResponse } from '../../../src/protocols/grpc/rate-limit.ts';

const PROTO = fileURLToPath(new URL('../../../src/protocols/grpc/rate-limit.proto', import.meta.url));
const SERVICE = loadSync(PROTO, { defaults: true, enums: String, longs: Number })[
  'envoy.service.ratelimit.v3.RateLimitService'
] as ServiceDefinition;
const METHOD = SERVICE.ShouldRateLimit as MethodDefinition<object, RateLimitResponse>;

/** `entry` is like `user=a`, with one character per byte, and `limit` is like `5/HOUR`. */
export function descriptor(entry: string, amount?: number | bigint, limit?: string) {
  const [key, value] = entry.split('=').map((part) => Buffer.from(part, 'latin1'));
  const [requestsPerUnit, unit] = limit?.split('/') ?? [];
  return {
    entries: [{ key, value }],
    ...(amount !== undefined && {
      hitsAddend: { value: `${amount}`.replace('-', '') },
      isNegativeHits: amount < 0,
    }),
    ...(limit !== undefined && { limit: { requestsPerUnit, unit } }),
  };
}

interface Reply {
  /** The overall code, or that of the error. */
  readonly code: string;
  /** Each is like `OK 4 of 5/HOUR (1h) 3600s`. */
  readonly statuses: readonly string[];
  readonly headers: Readonly<Record<string, string>>;
}

function replyOf({ overallCode, statuses, responseHeadersToAdd }: RateLimitResponse): Reply {
  return {
    code: `${overallCode}`,
    statuses: statuses.map(({ code, currentLimit: limit, limitRemaining, durationUntilReset: reset }) => {
      const size = limit && `${limitRemaining} of ${limit.requestsPerUnit}/${limit.unit} (${limit.name})`;
      return [code, size, reset && `${reset.seconds}s`].filter(Boolean).join(' ');
    }),
    headers: Object.fromEntries(responseHeadersToAdd.map(({ key, value }) => [key, value])),
  };
}

export function rateLimitClient(t: ExecutionContext, address: string) {
  const client = new Client(address, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
    'grpc.use_local_subchannel_pool': 1,
  });
  t.teardown(() => client.close());
  const { path, requestSerialize, responseDeserialize } = METHOD;
  return (
    descriptors: readonly object[],
    { domain = 'edge', hitsAddend = 0, token = '', requestId = '', timeoutMs = Infinity } = {},
  ) =>
    new Promise<Reply>((resolve) => {
      const metadata = new Metadata();
      if (token !== '') metadata.set('authorization', `Bearer ${token}`);
      if (requestId !== '') metadata.set('quorate-request-id', requestId);
      const request = { domain: Buffer.from(domain), descriptors, hitsAddend };
      client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        metadata,
        timeoutMs === Infinity ? {} : { deadline: Date.now() + timeoutMs },
        (error, response) =>
          resolve(
            error
              ? { code: status[error.code], statuses: [], headers: {} }
              : replyOf(response as RateLimitResponse),
          ),
      );
    });
}
