/** Nodes of a `TestCluster` that back themselves up when the test says so, and what a restore would get from their archive. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Result } from '../../../src/service/api/execute.ts';
import type { Archive } from '../../../src/service/backup/archive/archive.ts';
import { clustersIn } from '../../../src/service/backup/archive/catalog.ts';
import { mergedChain } from '../../../src/service/backup/archive/chain.ts';
import { ContinuousBackup, type ContinuousOptions } from '../../../src/service/backup/continuous.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { type Intercept, TestService } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { storeId } from './archives.ts';
import { parsed } from './parsed.ts';

export const NODES = ['a', 'b', 'c'] as const;

export interface BackedUpNode {
  readonly service: TestService;
  readonly backup: ContinuousBackup;
  readonly source: Parameters<ContinuousBackup['run']>[0];
  storeFile(): Promise<boolean>;
}

export class BackedUpCluster {
  readonly cluster = TestCluster.led(NODES);
  /** For the backups of all nodes. The cluster goes by `time`. */
  readonly clock = new FakeClock();
  /** Each line is the level, the event and the reason. */
  readonly log: string[] = [];
  intercept: Intercept = (call) => call.proceed();
  time = Date.UTC(2030, 0, 1);
  readonly #nodes = new Map<string, BackedUpNode>();
  readonly #directory: string;
  readonly #options: Partial<ContinuousOptions> & { readonly archive: Archive };

  constructor(directory: string, options: Partial<ContinuousOptions> & { readonly archive: Archive }) {
    this.#directory = directory;
    this.#options = options;
    this.pass(0);
  }

  static async start(
    t: ExecutionContext,
    options: Partial<ContinuousOptions> & { readonly archive: Archive },
  ) {
    const nodes = new BackedUpCluster(await temporaryDirectory(t), options);
    t.teardown(() => {
      for (const { backup } of nodes.#nodes.values()) backup.close();
    });
    for (const id of NODES) await nodes.#open(id);
    return nodes;
  }

  node(id: string): BackedUpNode {
    return this.#nodes.get(id) as BackedUpNode;
  }

  pass(milliseconds: number): void {
    this.time += milliseconds;
    this.cluster.setTime(this.time);
  }

  /** Returns whether the increment got a 200. A node that is restarting gives none. */
  increment(counter: string, id = 'a'): boolean {
    return this.#nodes.get(id)?.service.run({ type: 'sum', counter, amount: 1n }).type === 'counted';
  }

  async restart(id: string): Promise<BackedUpNode> {
    this.node(id).backup.close();
    this.#nodes.delete(id);
    this.cluster.crash(id);
    this.cluster.connectAll();
    this.cluster.settle();
    return this.#open(id);
  }

  async #open(id: string): Promise<BackedUpNode> {
    const directory = join(this.#directory, id);
    mkdirSync(directory, { recursive: true });
    const backup = await ContinuousBackup.open({
      location: 'test',
      directory,
      localPaths: [],
      clock: this.clock,
      interval: 60_000,
      retention: 3_600_000,
      log: (level, event, { reason = '' } = {}) => void this.log.push(`${level} ${event} ${reason}`.trim()),
      ...this.#options,
    });
    const { store } = this.cluster.testNode(id);
    const write = store.write.bind(store);
    store.write = (rows, done) =>
      write(rows, (error) => {
        backup.applied(rows, store.shared().acks.horizon);
        done(error);
      });
    const intercept: Intercept = (call) => {
      // No two files of a chain may have the same time.
      if (call.request.type === 'export') this.pass(1);
      // The cluster has no founders, by which a restore would tell that the folders belong together.
      const founded = (result: Result) =>
        result.type === 'export' ? { ...result, cluster: [storeId('a')] } : result;
      this.intercept({
        ...call,
        proceed: (done = call.respond) => call.proceed((result) => done(founded(result))),
      });
    };
    const service = new TestService({ cluster: this.cluster, node: id, intercept });
    const source = { service, execute: service.execute, store: storeId(id) };
    const storeFile = () => backup.storeFile(source);
    this.#nodes.set(id, { service, backup, source, storeFile });
    return this.node(id);
  }
}

/** The counters that `quorate restore` brings back, if need be with the `--at` that its error advises. Null if nothing is usable. */
export async function restoredFrom(archive: Archive): Promise<Map<string, number> | null> {
  // A folder without a readable file may pass for another cluster.
  const clusters = await clustersIn(archive);
  const cluster = clusters.find((one) => one.hasId(storeId('a'))) ?? clusters[0];
  let chain = await cluster?.momentAt(Infinity);
  if (cluster === undefined || chain === undefined) return null;
  if ((await cluster.verify(chain)).intact < chain.files.length) {
    const usable = await cluster.lastUsable(Infinity);
    if (usable === null) return null;
    chain = await cluster.momentAt(usable);
  }
  const records = await parsed(mergedChain(archive, chain));
  return new Map(records.flatMap((one) => (isEntry(one) ? [] : [[one.name, Number(one.value)] as const])));
}
