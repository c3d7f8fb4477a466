/** Three nodes in memory with plans and credits, and the commands for backups, which run in this process. */
import { readFile } from 'node:fs/promises';
import type { ExecutionContext } from 'ava';
import { exportCounters } from '../../../src/app/cli/export.ts';
import { type ImportOptions, importCounters } from '../../../src/app/cli/import.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { pausingWith } from '../../pausing.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import type { TestServiceOptions } from '../node/test-service.ts';
import { fileWith, recordsIn } from './backups.ts';

export const DAY = 86_400_000;
export const NODES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;

const POLICIES = parsePolicies(`policies:
  api:
    prefix: "api:"
    expire: never
    history: 6
    default: free
    plans:
      free: { limit: 10/month, overage: unlimited }
      pro: { limit: 100/month, overage: unlimited }
  daily:
    prefix: "daily:"
    expire: never
    default: free
    plans: { free: { limit: 10/day }, pro: { limit: 100/day } }
`);

/** What the commands have printed. */
export const printed: string[] = [];
console.log = console.error = (line: string) => void printed.push(line);

export async function customerSite(t: ExecutionContext, options: TestServiceOptions = {}) {
  const clock = { now: Date.UTC(2026, 0, 10) };
  const cluster = new TestCluster([...NODES], { clock });
  cluster.connectAll();
  cluster.settle();
  const { port, service } = await serve(t, { cluster, ...options });
  service.policies = POLICIES;
  const node = [`127.0.0.1:${port}`];
  const commandClock = pausingWith();
  const pass = (ms: number) => {
    clock.now += ms;
  };
  /** Each request has a millisecond of its own. */
  async function send(request: string, body: string | object = '', key?: string) {
    const [method = '', path = ''] = request.split(' ');
    pass(1);
    const { status, headers, text } = await ask(port, method, `/counter/${path}`, {
      body: typeof body === 'string' ? body : JSON.stringify(body),
      headers: { Accept: 'application/json', ...(key && { 'Idempotency-Key': key }) },
    });
    return { ...JSON.parse(text), code: status, isReplay: headers['idempotent-replayed'] === 'true' };
  }
  async function backUp(): Promise<string> {
    const output = await fileWith(t, '');
    await exportCounters({ node, output, clock: commandClock });
    return output;
  }
  return {
    clock,
    cluster,
    port,
    pass,
    send,
    backUp,
    records: async () => recordsIn(await readFile(await backUp(), 'utf8')),
    /** Resolves with the exit code. */
    import(file: string, flags: Partial<ImportOptions> = {}): Promise<number> {
      pass(1);
      printed.length = 0;
      return importCounters(file, { node, clock: commandClock, ...flags });
    },
    /** Gives sweeps and purges time to finish. */
    idle: () => cluster.tick(400),
  };
}

export type CustomerSite = Awaited<ReturnType<typeof customerSite>>;
