/**
 * A stand-in for a container runtime. It runs this checkout as the image would: as an unprivileged user, with its own
 * network address, and with only the given environment and mounts. It needs the namespaces that `deploy/check.sh` creates.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { chownSync, mkdirSync, openSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';

export const execute = promisify(execFile);
export const root = join(import.meta.dirname, '../..');
/** The user and group of the Containerfile. */
export const USER = 65_532;
/** The address at which containers reach this process's network namespace. */
export const HOST_ADDRESS = '192.0.2.1';
/** The root directory of every container. */
const IMAGE = '/run/image';

export interface ContainerSpec {
  /** Names the log file. */
  readonly name: string;
  /** One of the runtime's hosts, whose network namespace the container joins. */
  readonly host: string;
  readonly entrypoint?: readonly string[] | undefined;
  readonly args?: readonly string[] | undefined;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly mounts: readonly { readonly source: string; readonly target: string }[];
}

/** Takes the root directory, pairs of a source and a target, "--", and the command. */
const ENTER = `image=$1; shift
  while [ "$1" != -- ]; do mount --bind "$1" "$image$2"; shift 2; done; shift
  exec chroot --userspec ${USER}:${USER} "$image" "$@"`;

export class Runtime {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Each host is a name followed by its aliases. They resolve in this process too. */
  static async start(directory: string, hosts: readonly (readonly string[])[]): Promise<Runtime> {
    const shell = (script: string, ...args: string[]) => execute('sh', ['-ec', script, 'sh', ...args]);
    await shell(`mount -t tmpfs tmpfs /run
      ip link add name switch up type bridge
      ip address add ${HOST_ADDRESS}/24 dev switch`);
    let table = '127.0.0.1 localhost\n';
    for (const [index, names] of hosts.entries()) {
      const address = `192.0.2.${10 + index}`;
      table += `${address} ${names.join(' ')}\n`;
      await shell(`ip netns add ${names[0]}
        ip link add name veth${index} up master switch type veth peer name eth0 netns ${names[0]}
        ip -netns ${names[0]} address add ${address}/24 dev eth0
        for link in lo eth0; do ip -netns ${names[0]} link set $link up; done`);
    }
    const etc = join(IMAGE, 'etc');
    mkdirSync(etc, { recursive: true });
    writeFileSync(join(etc, 'hosts'), table);
    writeFileSync(join(etc, 'nsswitch.conf'), 'hosts: files\n');
    await execute('mount', ['--bind', join(etc, 'hosts'), '/etc/hosts']);
    for (const path of ['/bin', '/lib', '/lib64', '/usr', '/dev', '/proc', root])
      await execute('mount', ['--mkdir', '--rbind', path, join(IMAGE, path)]);
    return new Runtime(directory);
  }

  /** Returns the directory of a writable volume, which is empty at first. */
  volume(name: string): string {
    const path = join(this.#directory, name);
    mkdirSync(path, { recursive: true });
    chownSync(path, USER, USER);
    return path;
  }

  /** The process is the container's own, so it receives signals directly. */
  run({ name, host, entrypoint, args, environment, mounts }: ContainerSpec): ChildProcess {
    for (const { source, target } of mounts) {
      const path = join(IMAGE, target);
      const isFile = statSync(source).isFile();
      mkdirSync(isFile ? dirname(path) : path, { recursive: true });
      if (isFile) writeFileSync(path, '');
    }
    const paths = mounts.flatMap(({ source, target }) => [source, target]);
    const command = [...(entrypoint ?? ['quorate']), ...(args ?? ['start', '1'])];
    const log = openSync(join(this.#directory, `${name}.log`), 'a');
    return spawn('ip', ['netns', 'exec', host, 'sh', '-ec', ENTER, 'sh', IMAGE, ...paths, '--', ...command], {
      env: { PATH: process.env.PATH, QUORATE_DATA: '/data', QUORATE_LISTEN: '[::]:7777', ...environment },
      stdio: ['ignore', log, log],
    });
  }
}
