/** A server of the Redis protocol on a free port of the loopback, and a service in memory behind it. */
import type { ExecutionContext } from 'ava';
import { type Access, NO_TOKENS } from '../../src/api/access.ts';
import type { CounterService } from '../../src/api/service.ts';
import { Clients, type ClientsOptions, UNLIMITED } from '../../src/net/clients.ts';
import { OPEN, type Security } from '../../src/net/security.ts';
import { createRespServer, type RespServer } from '../../src/resp/server.ts';
import { connectRaw, type RawClient, type StubService, stubService } from '../http/harness.ts';

export interface ServedResp {
  readonly server: RespServer;
  readonly port: number;
  readonly service: StubService;
  readonly errors: unknown[];
  readonly client: RawClient;
  connect(): Promise<RawClient>;
}

export async function serveResp(
  t: ExecutionContext,
  overrides: Partial<CounterService> = {},
  limits: ClientsOptions = UNLIMITED,
  security: Security = OPEN,
  access: Access = NO_TOKENS,
): Promise<ServedResp> {
  const service = stubService(overrides);
  const errors: unknown[] = [];
  const onError = (error: unknown) => errors.push(error);
  const server = createRespServer({
    service,
    knownTotal: service.knownTotal,
    access,
    clients: new Clients(limits),
    security,
    onError,
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => server.stop(0));
  const connect = () => connectRaw(t, port);
  return { server, port, service, errors, connect, client: await connect() };
}

/** The bytes that a client sends for `line`, whose words are separated by spaces. */
export function command(line: string): string {
  const args = line.split(' ').map((arg) => Buffer.from(arg).toString('latin1'));
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`;
}

/** Replies of which each `\r\n` is a space. */
export function replies(text: string): string {
  return text.replaceAll('\r\n', ' ').trimEnd();
}
