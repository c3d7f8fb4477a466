/** Three nodes on loopback. The fuzzer targets the last one while a client writes to it. */
import { readdirSync, readlinkSync } from 'node:fs';
import { LoadClient } from '../../src/app/cli/load-client.ts';
import { KEEP_ALIVE_MS } from '../../src/base/limits.ts';
import { heapOf } from '../../testbed/cluster/heap.ts';
import { eventually, type NodeProcess, ProcessCluster, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';
import type { Tokens } from '../../testbed/cluster/tokens.ts';
import { growthOf, type Point } from '../../testbed/growth.ts';
import { withResource } from '../../testbed/resources.ts';
import type { Target } from './calls.ts';
import { SCRATCH } from './requests.ts';
import { Tap } from './tap.ts';

const REDIS_HOST = '127.0.0.2';
const COUNTER = 'bench-client';
/** In a shorter run, the node is still loading modules and filling caches after the first third. */
const MIN_JUDGED_CONNECTIONS = 5_000;
/** Allows for peer connections that come and go. */
const SPARE_DESCRIPTORS = 4;
/** The fraction of increments that may get a 202, since six nodes and the fuzzer share the machine. */
const LATE_SHARE = 0.01;

export type Finding = readonly [holds: boolean, text: string];

export class FuzzedCluster {
  readonly name: string;
  readonly tap: Tap;
  readonly #cluster: ProcessCluster;
  readonly #node: NodeProcess;
  readonly #token: string | undefined;
  readonly #admin: string | undefined;
  readonly #client: LoadClient;
  readonly #heap: Point[] = [];
  readonly #descriptors: number[] = [];
  readonly #failures: string[] = [];
  #acknowledged = 0;
  #late = 0;
  #longestMs = 0;

  private constructor(name: string, cluster: ProcessCluster, node: NodeProcess, tap: Tap, tokens?: Tokens) {
    this.name = name;
    this.tap = tap;
    this.#cluster = cluster;
    this.#node = node;
    this.#token = tokens?.client;
    this.#admin = tokens?.admin;
    this.#client = new LoadClient(node.url, this.#token);
  }

  static with<T>(
    { name, flags = [], tokens }: { name: string; flags?: readonly string[]; tokens?: Tokens },
    use: (fuzzed: FuzzedCluster) => Promise<T>,
  ): Promise<T> {
    const all = (port: number) => [
      '--redis',
      `${REDIS_HOST}:${port}`,
      '--minority',
      'accept',
      ...flags,
      ...(tokens?.flags ?? []),
    ];
    return withResource(
      ProcessCluster.spawn(3, all),
      (cluster) => cluster.dispose(),
      async (cluster) => {
        const [first, second, node] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
        // The tap has the highest port, so the other nodes dial their links through it.
        const tap = await Tap.before(portOf(node));
        const fuzzed = new FuzzedCluster(name, cluster, node, tap, tokens);
        try {
          await cluster.configure(
            tokens?.admin,
            JSON.stringify({ actors: [first.node, second.node, tap.address] }),
          );
          await fuzzed.#record();
          return await use(fuzzed);
        } finally {
          fuzzed.#client.close();
          tap.close();
        }
      },
    );
  }

  get target(): Pick<Target, 'http' | 'redis' | 'token' | 'admin'> {
    const port = portOf(this.#node);
    return {
      http: { host: '127.0.0.1', port },
      redis: { host: REDIS_HOST, port },
      token: this.#token,
      admin: this.#admin,
    };
  }

  /** Sends one increment, and checks that the node returns the correct total. */
  async count(client = this.#client): Promise<void> {
    const began = performance.now();
    const { status, body } = await client
      .post(`/counter/${COUNTER}`, '1')
      .catch((error: Error) => ({ status: 0, body: error.message }));
    this.#longestMs = Math.max(this.#longestMs, performance.now() - began);
    if (status === 200 || status === 202) this.#acknowledged += 1;
    if (status === 202) this.#late += 1;
    else if (status !== 200 || Number(body) !== this.#acknowledged) this.#failures.push(`${status} ${body}`);
  }

  sampleDescriptors(): void {
    this.#descriptors.push(this.#open());
  }

  async sampleHeap(connections: number): Promise<void> {
    this.#heap.push([connections, (await heapOf(this.#node)) / 1e6]);
  }

  /** Call this after the fuzzer has stopped. */
  async findings(): Promise<Finding[]> {
    return [this.#service(), await this.#counts(), this.#growth(), await this.#leftOpen(), this.#log()];
  }

  /** Generates traffic for the tap to record: authenticated increments, and the peer messages that they cause. */
  async #record(): Promise<void> {
    for (const url of [`${this.#node.protocol}//${this.tap.address}`, ...this.#cluster.nodes.map(urlOf)]) {
      const client = new LoadClient(url, this.#token);
      for (let count = 0; count < 10; count += 1) await this.count(client);
      client.close();
    }
  }

  /** Counts sockets and files. The rest belongs to event loops, and the store starts its thread only when it needs one. */
  #open(): number {
    const directory = `/proc/${this.#node.pid}/fd`;
    return readdirSync(directory).filter((fd) => {
      try {
        return /^(socket:|\/)/.test(readlinkSync(`${directory}/${fd}`));
      } catch {
        return false; // It was closed after the directory was read.
      }
    }).length;
  }

  #service(): Finding {
    const [first] = this.#failures;
    const failed = first === undefined ? 'none failed' : `${this.#failures.length} failed, first: ${first}`;
    const longest = `the slowest took ${Math.round(this.#longestMs)} ms`;
    return [
      first === undefined && this.#late <= LATE_SHARE * this.#acknowledged,
      `service: ${this.#acknowledged} increments, ${this.#late} of them got a 202, ${failed}, ${longest}`,
    ];
  }

  async #counts(): Promise<Finding> {
    const { body } = await this.#node.request('GET', '/export', undefined, this.#admin);
    const counters = body
      .trim()
      .split('\n')
      .slice(1, -1)
      .filter((line) => !line.includes('"id":') && !line.startsWith(`{"name":"${SCRATCH}`))
      .join(' ');
    const expected = JSON.stringify({ name: COUNTER, value: String(this.#acknowledged) });
    return [counters === expected, `counters: ${counters || body}`];
  }

  #growth(): Finding {
    const growth = growthOf(this.#heap, MIN_JUDGED_CONNECTIONS);
    if (growth === null) return [true, 'heap: the run is too short to show growth'];
    const { before, after, grows } = growth;
    return [!grows, `heap: ${grows ? 'grows' : 'flat'}, from ${before.toFixed(1)} to ${after.toFixed(1)} MB`];
  }

  async #leftOpen(): Promise<Finding> {
    const [before = 0] = this.#descriptors;
    const isBack = async () => (this.#open() <= before + SPARE_DESCRIPTORS ? true : null);
    // The dashboard's routes leave idle connections to the peers, which close them after KEEP_ALIVE_MS.
    const within = KEEP_ALIVE_MS + TIMEOUT_MS;
    const holds = await eventually('descriptors are closed', isBack, within).catch(() => false);
    const most = Math.max(...this.#descriptors);
    return [holds, `sockets and files: ${before} before, at most ${most}, ${this.#open()} after`];
  }

  #log(): Finding {
    const lines = [...this.#cluster.logs.matchAll(/"level":"(\w+)","message":"([^"]+)"/g)];
    const events = Map.groupBy(lines, ([, , event]) => event);
    const text = [...events].map(([event, { length }]) => `${event} ${length}`).join(', ');
    const [error] = /^.*"level":"error".*$/m.exec(this.#cluster.logs) ?? [];
    return [error === undefined, `log of all nodes: ${text}${error === undefined ? '' : `\n${error}`}`];
  }
}

const urlOf = ({ url }: NodeProcess) => url;
const portOf = ({ url }: NodeProcess) => Number(new URL(url).port);
