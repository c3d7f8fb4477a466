/** A gRPC server on a free loopback port, backed by a `TestService`. */

import type { ExecutionContext } from 'ava';
import { ConnectionLimits, UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { GrpcServer, type GrpcServerOptions } from '../../../src/protocols/grpc/server.ts';
import { NO_TOKENS } from '../../../src/service/auth/access.ts';
import { ProtocolMetrics } from '../../../src/service/statistics/metrics.ts';
import { GrpcClient } from '../../../testbed/grpc-client.ts';
import { apiOf, TestService, type TestServiceOptions } from '../../app/node/test-service.ts';

export async function serveGrpc(
  t: ExecutionContext,
  serviceOptions: TestServiceOptions = {},
  options: Partial<GrpcServerOptions> = {},
) {
  const service = new TestService(serviceOptions);
  const evictions: object[] = [];
  const server = new GrpcServer({
    ...apiOf(service),
    access: NO_TOKENS,
    clients: new ConnectionLimits(UNLIMITED, service.clock),
    security: OPEN,
    metrics: new ProtocolMetrics(),
    log: () => {},
    onEviction: (eviction) => evictions.push(eviction),
    onError: (error) => t.fail(String(error)),
    ...options,
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => {
    const stopped = server.stop(0);
    service.clock.advance(1);
    return stopped;
  });
  const connect = (clientOptions?: ConstructorParameters<typeof GrpcClient>[1]) => {
    const client = new GrpcClient(`127.0.0.1:${port}`, clientOptions);
    t.teardown(() => client.close());
    return client;
  };
  return { server, port, service, evictions, connect };
}
