/** Three real nodes in their own network namespaces, with one settable clock. */
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, NodeProcess } from '../../testbed/cluster/processes.ts';
import { Network } from '../../testbed/network/network.ts';
import { EXAMPLES } from './job.ts';
import { LIMITS, OTHER_FIELDS, type PlanName } from './verdict.ts';

export const FAULTS = ['kill', 'partition', 'pause'] as const;
const IDS = [1, 2, 3];

export class NamespacedNode extends NodeProcess {
  readonly host: string;
  readonly #before: string;

  constructor(id: number, network: Network, directory: string) {
    const host = network.address(id);
    const listen = ['--listen', `${host}:7777`, '--redis', `${host}:6379`, '--grpc', `${host}:8081`];
    super(`${id}`, 7777, directory, [...listen, '--open', '--policies', join(directory, 'policies.yaml')]);
    this.host = host;
    const clock = `CLOCK_FILE='${directory}/clock' NODE_OPTIONS='--import="${EXAMPLES}/saas/clock.mjs"'`;
    this.#before = `export ${clock} && set -- nsenter --net=${network.namespace(id)} "$@"`;
  }

  override get url(): string {
    return `http://${this.host}:7777`;
  }

  override start(): Promise<void> {
    return super.start(this.#before);
  }
}

export class NamespacedCluster {
  readonly nodes: readonly NamespacedNode[];
  readonly #network = new Network(IDS.length);
  readonly #directory: string;
  #offset = 0;

  constructor(directory: string) {
    this.#directory = directory;
    this.nodes = IDS.map((id) => new NamespacedNode(id, this.#network, directory));
  }

  /** What the nodes' wall clocks show. */
  get now(): number {
    return Date.now() + this.#offset;
  }

  setClocks(time: number): void {
    const file = join(this.#directory, 'clock');
    writeFileSync(file, new Date(time).toISOString());
    this.#offset = Math.round(time - statSync(file).mtimeMs);
  }

  /** Sets the clocks, and waits until cluster time has followed on every node. */
  async travelTo(time: number): Promise<void> {
    this.setClocks(time);
    const ended = [62_000, 61_000].map((ago) => new Date(time - ago).toISOString()).join('..');
    await Promise.all(this.nodes.map((node) => this.report(node, `prefix=api:none&ended=${ended}`)));
  }

  /** Retries a usage report until it succeeds, and returns its lines. */
  report(node: NamespacedNode, query: string): Promise<string[]> {
    return eventually(`node ${node.id} reports ${query}`, async () => {
      const { status, body } = await node.request('GET', `/usage?unit=month&format=ndjson&${query}`);
      return status === 200 ? body.split('\n').slice(0, -1) : null;
    });
  }

  async start(time: number): Promise<void> {
    const plans = Object.entries(LIMITS).map(
      ([plan, limit]) => `${plan}: { limit: ${limit}/month, ${OTHER_FIELDS[plan as PlanName] ?? ''} }`,
    );
    const policy = `{ prefix: "api:", expire: never, history: 24, plans: { ${plans.join(', ')} } }`;
    writeFileSync(join(this.#directory, 'policies.yaml'), `policies: { api: ${policy} }`);
    this.setClocks(time);
    await this.#network.create();
    await Promise.all(this.nodes.map((node) => node.start()));
    const config = JSON.stringify({ actors: this.nodes.map(({ host }) => host) });
    await Promise.all(this.nodes.map((node) => node.request('POST', '/config', config)));
    await Promise.all(this.nodes.map((node) => node.ready()));
  }

  /** Returns a function that ends the fault. */
  async inject(fault: (typeof FAULTS)[number], node: NamespacedNode): Promise<() => Promise<void>> {
    if (fault === 'kill') {
      await node.stop('SIGKILL');
      return () => node.start();
    }
    if (fault === 'pause') {
      node.signal('SIGSTOP');
      return async () => node.signal('SIGCONT');
    }
    await this.#network.cut([Number(node.id)], IDS, 'drop');
    await this.#network.cut(IDS, [Number(node.id)], 'drop');
    return () => this.#network.restore(IDS, IDS);
  }

  async remove(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop('SIGKILL')));
    this.#network.remove();
  }
}
