/** Tests applications against the rows of table.ts, on three real nodes of which one is dead. README.md describes an application. */
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { rm, writeFile } from 'node:fs/promises';
import { createServer, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { eventually, freePorts, ProcessCluster, toleratePauses } from '../../../testbed/cluster/processes.ts';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { type Case, type Feature, ROWS, type Row } from './table.ts';

export interface App {
  /** For the shell, in the root of the repository. It should `exec` the server. */
  readonly command: string;
  readonly env?: NodeJS.ProcessEnv;
  /** The cases that need anything else are left out. */
  readonly features: readonly Feature[];
}

/** A customer under `shut:` has no plan. */
const POLICIES = `policies:
  open: { prefix: "open:", expire: never, history: 3, limit: 1000/year }
  shut: { prefix: "shut:", expire: never, plans: { one: { limit: 1/1d } } }
`;

/** Declares the tests, and returns their cluster, which a file's other tests can use too. */
export async function testBilling(apps: Readonly<Record<string, App>>): Promise<ProcessCluster> {
  toleratePauses();
  const directory = await createDirectory();
  await writeFile(join(directory, 'policies.yaml'), POLICIES);
  const cluster = await ProcessCluster.start(3, ['--policies', join(directory, 'policies.yaml')]);
  await cluster.nodes[2]?.stop('SIGKILL');
  test.after.always(async () => {
    await cluster.dispose();
    await rm(directory, { recursive: true });
  });
  const nodes = cluster.nodes.map(({ url }) => url);
  for (const [name, app] of Object.entries(apps)) {
    test(`${name} checks and bills by the table`, async (t) => {
      const running = await RunningApp.start(t, app, nodes, 'default');
      for (const row of ROWS)
        for (const one of row.cases)
          if (one.needs === undefined || app.features.includes(one.needs))
            await checkCase(t, running, row, one);
      await checkRedirects(t, running);
      await checkDeploy(t, running, app);
    });
    test(`${name} lets the application decide what is billable`, async (t) => {
      const running = await RunningApp.start(t, app, nodes, 'misses');
      for (const [status, headers, billed] of [
        [404, { 'Bill-Misses': 'yes' }, 1n],
        [404, {}, 0n],
        [200, { 'Bill-Misses': 'yes' }, 0n],
      ] as const) {
        const customer = newCustomer('open');
        t.is((await running.send(customer, { path: `/status/${status}`, headers }).head).status, status);
        t.is(await running.billed(customer), billed, `${status} with ${JSON.stringify(headers)}`);
      }
    });
  }
  return cluster;
}

let customers = 0;
const newCustomer = (prefix: 'open' | 'shut') => `${prefix}:${++customers}`;

async function checkCase(t: ExecutionContext, running: RunningApp, row: Row, one: Case): Promise<void> {
  const what = `${row.title}: ${one.path}`;
  const customer = newCustomer('open');
  const arrival = one.gate && running.arrivalOf(customer);
  const { head, hangUp } = running.send(customer, one);
  const gate = await arrival;
  if (one.gate === 'hang up') hangUp();
  const { status } = await head;
  gate?.end();
  if (one.status !== undefined) t.true([one.status].flat().includes(status), `${what} got ${status}`);
  // The connection is still open, so a stream must be billed before it ends.
  t.is(await running.billed(customer), row.isBilled ? 1n : 0n, what);
  hangUp();

  // On a busy machine, the outer timeout can end the check itself.
  if (one.needs === 'timeout') return;
  const shut = running.send(newCustomer('shut'), one);
  // Without its extension for responses, ASGI can refuse a handshake only with 403.
  const expected = !row.isChecked ? [one.status] : one.path === '/socket' ? [429, 403] : [429];
  const got = (await shut.head).status;
  t.true(expected.includes(got) || (one.status === 403 && got === 403), `${what} got ${got} without a plan`);
  shut.hangUp();
}

async function checkRedirects(t: ExecutionContext, running: RunningApp): Promise<void> {
  const customer = newCustomer('open');
  for (let call = 0; call < 5; call += 1) {
    const { location = '' } = await running.send(customer, { path: '/items' }).head;
    t.regex(location, /\/items\/$/);
    t.is((await running.send(customer, { path: '/items/' }).head).status, 200);
  }
  t.is(await running.billed(customer), 5n, 'five calls that are each redirected once');
}

/** The signal follows the last status at once, so that commit may not have left yet. */
async function checkDeploy(t: ExecutionContext, running: RunningApp, { features }: App): Promise<void> {
  const customer = newCustomer('open');
  const answered = features.includes('background') ? '/background' : '/status/200';
  for (const path of [answered, answered, answered, '/stream'])
    t.is((await running.send(customer, { path }).head).status, 200);
  running.signal('SIGTERM');
  t.is(await running.billed(customer), 4n, 'three answered calls and an open stream, through SIGTERM');
}

interface Head {
  /** 0 if the connection ended without a response. */
  readonly status: number;
  readonly location?: string | undefined;
}

/** A running application, and the gate at which its handlers wait. */
class RunningApp {
  readonly #t: ExecutionContext;
  readonly #port: number;
  readonly #quorate: Quorate;
  readonly #arrivals = new EventEmitter();
  readonly #gate = createServer(({ url }, response) => this.#arrivals.emit(`${url}`, response));
  #pid = 0;

  private constructor(t: ExecutionContext, port: number, nodes: readonly string[]) {
    this.#t = t;
    this.#port = port;
    this.#quorate = new Quorate({ nodes, timeout: 60_000 });
  }

  static async start(t: ExecutionContext, app: App, nodes: readonly string[], billable: string) {
    const [port = 0] = await freePorts(1);
    const running = new RunningApp(t, port, nodes);
    await once(running.#gate.listen(0, '127.0.0.1'), 'listening');
    const env = {
      ...process.env,
      ...app.env,
      PORT: `${port}`,
      QUORATE_NODES: nodes.join(),
      BILLABLE: billable,
    };
    const cwd = join(import.meta.dirname, '../../..');
    const child = spawn('sh', ['-c', app.command], { cwd, env, detached: true });
    running.#pid = child.pid as number;
    let [output, hasClosed] = ['', false];
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
    const closed = once(child, 'close').then(() => (hasClosed = true));
    t.teardown(async () => {
      if (!t.passed) t.log(output);
      running.#gate.close().closeAllConnections();
      // Its workers keep the output open, so the group exists until that closes.
      if (!hasClosed) killGroup(running.#pid);
      await closed;
    });
    await eventually('the application serves requests', async () => {
      if (hasClosed) throw new Error(`the application has exited: ${output}`);
      return (await running.send(newCustomer('open'), { path: '/status/200' }).head).status === 200 || null;
    });
    return running;
  }

  signal(signal: NodeJS.Signals): void {
    process.kill(this.#pid, signal);
  }

  /** Resolves once this customer's handler waits at the gate. Ending the response lets it go on. */
  async arrivalOf(customer: string): Promise<ServerResponse> {
    return (await once(this.#arrivals, `/${customer}`))[0];
  }

  /** Each request has a connection of its own, which stays open for as long as its response does. */
  send(customer: string, { path, method, headers }: Case): { head: Promise<Head>; hangUp: () => void } {
    const gate = `http://127.0.0.1:${(this.#gate.address() as AddressInfo).port}/${customer}`;
    const all = { ...headers, Customer: customer, Gate: gate };
    const outgoing = request({
      host: '127.0.0.1',
      port: this.#port,
      path,
      method,
      headers: all,
      agent: false,
    });
    let hangUp = (): void => void outgoing.destroy();
    const head = new Promise<Head>((resolve) => {
      outgoing.on('error', () => resolve({ status: 0 }));
      outgoing.on('response', (response) => {
        response.on('error', () => {}).resume();
        resolve({ status: response.statusCode ?? 0, location: response.headers.location });
      });
      outgoing.on('upgrade', (_, socket) => {
        hangUp = () => void socket.destroy();
        socket.on('error', () => {}).resume();
        resolve({ status: 101 });
      });
    });
    outgoing.end();
    this.#t.teardown(() => hangUp());
    return { head, hangUp: () => hangUp() };
  }

  /** A hold is placed before its handler runs, so the value is final once nothing is held. */
  billed(customer: string): Promise<bigint> {
    return eventually(`the holds of ${customer} have ended`, async () => {
      const { value, held } = await this.#quorate.available(customer);
      return held === 0n ? value : null;
    });
  }
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch (error) {
    // It may have exited after SIGTERM, a moment ago.
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
