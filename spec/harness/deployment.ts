import { execFile } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { chmod, cp, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Network } from '../../testbed/network/network.ts';
import { run } from '../../testbed/network/system.ts';
import type { Operation } from '../history/operation.ts';
import { writeHistory } from '../trace/client.ts';
import { examineTraces } from '../trace/examine.ts';
import { Instance, UID } from './instance.ts';
import { NameServer } from './name-server.ts';

const PREFIX = 'quorate-harness-';
/** The unit of `stat.blocks`, in bytes. */
const BLOCK = 512;

export interface DeploymentOptions {
  /** Defaults to true. */
  readonly isTraced?: boolean;
  /** Whether the cluster lists its nodes by names, which `nameServer` resolves. Defaults to false. */
  readonly usesNames?: boolean;
  /** More environment variables for the instances. */
  readonly env?: Readonly<Record<string, string>>;
}

/** The environment for one scenario: a freshly extracted tarball, a network, and one instance per namespace. */
export class Deployment {
  readonly network: Network;
  readonly instances: readonly Instance[];
  readonly nameServer = new NameServer();
  readonly #directory: string;
  readonly #isTraced: boolean;

  private constructor(size: number, directory: string, options: Required<DeploymentOptions>) {
    this.#directory = directory;
    this.#isTraced = options.isTraced;
    this.network = new Network(size);
    this.instances = Array.from({ length: size }, (_, index) =>
      instanceOf(index + 1, this.network, directory, options),
    );
    process.on('exit', this.#discard);
  }

  static async create(
    tarball: string,
    size: number,
    { isTraced = true, usesNames = false, env = {} }: DeploymentOptions = {},
  ): Promise<Deployment> {
    await removeLeftovers();
    const directory = await mkdtemp(join(tmpdir(), `${PREFIX}${process.pid}-`));
    const deployment = new Deployment(size, directory, { isTraced, usesNames, env });
    try {
      await deployment.#prepare(tarball);
      if (usesNames) await deployment.#serveNames();
    } catch (error) {
      await deployment.remove();
      throw error;
    }
    return deployment;
  }

  /** Starts `instances`, and configures them with the list of `members`. */
  async open(instances = this.instances, members = this.instances): Promise<void> {
    await Promise.all(instances.map((instance) => instance.start()));
    const nodes = members.map(({ node }) => node);
    await Promise.all(instances.map((instance) => instance.configure(nodes)));
    await Promise.all(instances.map((instance) => instance.ready()));
  }

  /** The total disk usage of all instances, in bytes. */
  async diskBytes(): Promise<number> {
    const root = join(this.#directory, 'site/challenge');
    const files = await readdir(root, { recursive: true });
    const sizes = await Promise.all(
      files
        .filter((file) => file.startsWith('quorate-'))
        .map((file) =>
          stat(join(root, file)).then(
            ({ blocks }) => blocks * BLOCK,
            () => 0,
          ),
        ),
    );
    return sizes.reduce((sum, size) => sum + size, 0);
  }

  /**
   * Stops all instances, checks their traces against the protocol's rules and `operations` against the traces, and returns
   * the violations.
   */
  async examineTraces(operations: readonly Operation[]): Promise<string[]> {
    await Promise.all(this.instances.map((instance) => instance.stop('SIGTERM')));
    if (!this.#isTraced) return [];
    const files = this.instances.map(({ id }) => traceFile(this.#directory, id));
    const violations = examineTraces(files, operations, false);
    if (violations.length === 0) return [];
    const kept = await mkdtemp(join(tmpdir(), 'quorate-traces-'));
    await cp(join(this.#directory, 'traces'), kept, { recursive: true });
    writeHistory(join(kept, 'clients.ndjson'), operations);
    return [...violations, `traces and client history: ${kept}`];
  }

  /** Deletes the data of a stopped instance. */
  async lose({ id }: Instance): Promise<void> {
    const root = join(this.#directory, 'site/challenge');
    const directories = (await readdir(root)).filter((name) => name.startsWith('quorate-'));
    await Promise.all(
      directories.map((name) => rm(join(root, name, String(id)), { recursive: true, force: true })),
    );
  }

  /** Flips a bit in a stopped instance's record of `counter`. */
  async damage(instance: Instance, counter: string): Promise<void> {
    // Opening a store blocks its process, and the clients run in this one.
    const module = JSON.stringify(import.meta.resolve('../../testbed/cluster/damaging.ts'));
    const script = `import(${module}).then(({ damageCounter }) => damageCounter(...process.argv.slice(1)))`;
    await promisify(execFile)(process.execPath, ['--eval', script, await this.#home(instance), counter]);
  }

  /** Moves one instance's data to another. Both must be stopped. */
  async moveDisk(from: Instance, to: Instance): Promise<void> {
    const [source, target] = await Promise.all([this.#home(from), this.#home(to)]);
    await this.lose(to);
    await rename(source, target);
  }

  async #home({ id }: Instance): Promise<string> {
    const root = join(this.#directory, 'site/challenge');
    const directories = (await readdir(root)).filter((name) => name.startsWith('quorate-'));
    const home = directories.map((name) => join(root, name, String(id))).find((path) => existsSync(path));
    if (home === undefined) throw new Error(`instance ${id} has no data`);
    return home;
  }

  async log(instance: Instance): Promise<string> {
    return readFile(instance.logFile, 'utf8').catch(() => '');
  }

  /** Removes the whole deployment, in any state. So does an exit of this process. */
  async remove(): Promise<void> {
    await this.#kill();
    this.#discard();
  }

  async #prepare(tarball: string): Promise<void> {
    const folder = join(this.#directory, 'site');
    const traces = join(this.#directory, 'traces');
    await mkdir(folder);
    await mkdir(traces);
    await run('tar', ['xzf', tarball, '-C', folder, '--no-same-owner']);
    await run('chown', ['-R', `${UID}:${UID}`, folder, traces]);
    await chmod(this.#directory, 0o755);
    // Otherwise the kernel writes those 135 MB back during the scenario, which stalls the flushes of all instances at once.
    await run('sync', ['--file-system', folder]);
    await this.network.create();
  }

  async #serveNames(): Promise<void> {
    const { network, instances } = this;
    await writeFile(resolvConf(this.#directory), `nameserver ${network.ownAddress}\n`);
    const records = new Map(instances.map(({ id, node }) => [node, network.address(id)]));
    await this.nameServer.listen(network.ownAddress, records);
  }

  #kill(): Promise<unknown> {
    return Promise.all(this.instances.map((instance) => instance.stop('SIGKILL')));
  }

  readonly #discard = (): void => {
    process.off('exit', this.#discard);
    // An exit can't wait for the instances, so one of them may still finish a write while its directory is removed.
    void this.#kill();
    this.nameServer.close();
    this.network.remove();
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  };
}

/** Removes the deployments that killed processes have left behind. */
async function removeLeftovers(): Promise<void> {
  for (const name of await readdir(tmpdir())) {
    const pid = name.startsWith(PREFIX) ? name.slice(PREFIX.length).split('-')[0] : undefined;
    if (pid === undefined || existsSync(`/proc/${pid}`)) continue;
    await rm(join(tmpdir(), name), { recursive: true, force: true });
  }
}

function traceFile(directory: string, id: number): string {
  return join(directory, 'traces', `${id}.ndjson`);
}

function resolvConf(directory: string): string {
  return join(directory, 'resolv.conf');
}

function instanceOf(
  id: number,
  network: Network,
  directory: string,
  { isTraced, usesNames, env }: Required<DeploymentOptions>,
): Instance {
  return new Instance({
    id,
    address: network.address(id),
    dns: usesNames ? { name: `node-${id}.quorate.test`, resolvConf: resolvConf(directory) } : null,
    namespace: network.namespace(id),
    folder: join(directory, 'site'),
    logFile: join(directory, `${id}.log`),
    traceFile: isTraced ? traceFile(directory, id) : null,
    env,
  });
}
