/** Three in-process nodes with real Lua. They tick only when a test says so, so a reservation that is never used hangs. */
import type { ExecutionContext } from 'ava';
import { ConnectionLimits, UNLIMITED } from '../../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../../src/base/security/security.ts';
import { ScriptCache } from '../../../../src/protocols/resp/scripts/cache.ts';
import { createRespServer } from '../../../../src/protocols/resp/server.ts';
import type { Access } from '../../../../src/service/auth/access.ts';
import { Metrics } from '../../../../src/service/statistics/metrics.ts';
import { TestService } from '../../../app/node/test-service.ts';
import { connectRaw } from '../../../base/net/raw-client.ts';
import { TestCluster } from '../../../consensus/engine/test-cluster.ts';
import { NO_PEERS, recordLog, replies, stopAtOnce } from '../harness.ts';
import { FakeWorker } from './fake-worker.ts';

/** Either words that are separated by spaces, or the arguments themselves. */
export type Command = string | readonly string[];

export function bytesOf(...commands: readonly Command[]): string {
  return commands
    .map((one) => (typeof one === 'string' ? one.split(' ') : one))
    .map((args) => `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`)
    .join('');
}

/** An EVAL with one key. */
export function evalOn(key: string, source: string, ...args: string[]): readonly string[] {
  return ['EVAL', source, '1', key, ...args];
}

const END = '$3\r\nend\r\n';

/** `send` pipelines commands, and resolves with their replies. */
export async function connectTo(t: ExecutionContext, port: number) {
  const raw = await connectRaw(t, port);
  let seen = 0;
  const send = async (...commands: readonly Command[]) => {
    raw.write(bytesOf(...commands, 'ECHO end'));
    const text = await raw.received((all) => all.length > seen && all.endsWith(END));
    const own = text.slice(seen, -END.length);
    seen = text.length;
    return replies(own);
  };
  return { raw, send };
}

async function serveNode(
  t: ExecutionContext,
  cluster: TestCluster,
  node: string,
  access: Access,
  memoryLimit: number,
) {
  const service = new TestService({ cluster, node, ticksManually: true });
  const [metrics, { log, evictions }] = [new Metrics(), recordLog()];
  const server = createRespServer({
    execute: service.metered(metrics.redis),
    service,
    access,
    clients: new ConnectionLimits(UNLIMITED, service.clock),
    security: OPEN,
    durability: 'disk',
    scripts: new ScriptCache(NO_PEERS, metrics.scripts, service.clock),
    startWorker: (thread) => new FakeWorker(thread, service.clock),
    memoryLimit,
    log,
    onError: (error) => {
      throw error;
    },
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => stopAtOnce(server, service.clock));
  const connect = async (token = 'ops') => {
    const client = await connectTo(t, port);
    t.is(await client.send(`AUTH ${token}`), '+OK');
    return client;
  };
  return { metrics, evictions, connect };
}

export async function serveCluster(t: ExecutionContext, access: Access, memoryLimit: number) {
  const cluster = TestCluster.led();
  cluster.setTime(1_000_000);
  const serve = (node: string) => serveNode(t, cluster, node, access, memoryLimit);
  return { cluster, a: await serve('a'), b: await serve('b'), c: await serve('c') };
}
