/**
 * A real Kubernetes control plane with a stand-in for the kubelet, which runs each pod's container as a local process.
 * It uses fixed ports and replaces /etc/hosts, so it must run in the namespaces that `deploy/check.sh` creates.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, openSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { eventually } from '../../spec/cluster/processes.ts';

export const execute = promisify(execFile);

const API = 'http://127.0.0.1:8001';
const NAMESPACE = `${API}/api/v1/namespaces/default`;
const MAX_PODS = 9;
const SYNC_MS = 200;
/** A container with this image exits with an error at every start. */
export const BROKEN_IMAGE = 'quorate:broken';

interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: { readonly secretKeyRef?: { readonly name: string; readonly key: string } };
}

interface Pod {
  readonly metadata: { readonly name: string; readonly uid: string; readonly deletionTimestamp?: string };
  readonly spec: {
    readonly nodeName?: string;
    readonly restartPolicy: 'Always' | 'OnFailure';
    readonly volumes?: readonly { readonly persistentVolumeClaim?: { readonly claimName: string } }[];
    readonly containers: readonly [
      {
        readonly image: string;
        readonly command?: readonly string[];
        readonly args?: readonly string[];
        readonly env?: readonly Variable[];
        readonly readinessProbe?: { readonly httpGet: { readonly path: string } };
      },
    ];
  };
}

export interface Container {
  readonly image: string;
  process: ChildProcess | null;
  starts: number;
  /** The state last written to the pod's status. */
  state: 'pending' | 'unready' | 'ready' | 'succeeded';
}

export async function kubectl(...args: string[]): Promise<string> {
  return (await execute('kubectl', args)).stdout;
}

/** The loopback address of the pod `quorate-N`. */
function addressOf(pod: string): string {
  return `127.0.0.${10 + Number(pod.split('-')[1])}`;
}

/** Starts etcd, the API server and the controllers. They exit with the PID namespace. */
export async function startControlPlane(directory: string, program: string): Promise<void> {
  const file = (name: string, content: string) => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const daemon = (line: string) => {
    const [command = '', ...args] = line.split(/\s+/);
    const log = openSync(join(directory, `${command}.log`), 'a');
    spawn(command, args, { cwd: directory, stdio: ['ignore', log, log] }).unref();
  };
  const pods = Array.from({ length: MAX_PODS }, (_, ordinal) => `quorate-${ordinal}`);
  const hosts = pods.map((pod) => `${addressOf(pod)} ${pod}.quorate-nodes\n`).join('');
  await execute('mount', ['--bind', file('hosts', `127.0.0.1 localhost\n${hosts}`), '/etc/hosts']);
  mkdirSync(join(directory, 'bin'));
  symlinkSync(program, join(directory, 'bin/quorate'));
  process.env.PATH = `${join(directory, 'bin')}:${process.env.PATH}`;

  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  file('key', privateKey.export({ type: 'pkcs1', format: 'pem' }).toString());
  file('tokens', 'token,admin,admin,system:masters\n');
  process.env.KUBECONFIG = file(
    'kubeconfig',
    JSON.stringify({
      clusters: [
        { name: 'c', cluster: { server: 'https://127.0.0.1:6443', 'insecure-skip-tls-verify': true } },
      ],
      users: [{ name: 'c', user: { token: 'token' } }],
      contexts: [{ name: 'c', context: { cluster: 'c', user: 'c' } }],
      'current-context': 'c',
    }),
  );
  process.env.KUBECACHEDIR = join(directory, 'cache');
  daemon('etcd');
  daemon(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir . --token-auth-file tokens
    --service-account-issuer https://localhost --service-account-key-file key --service-account-signing-key-file key
    --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none
    --service-cluster-ip-range 10.0.0.0/24 --disable-admission-plugins ServiceAccount`);
  daemon('kubectl proxy');
  await eventually('the API server is up', async () => ((await succeeds(NAMESPACE)) ? true : null), 300_000);
  daemon(`kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0
    --controllers statefulset,disruption,job,garbagecollector,pvc-protection`);
  await kubectl('label', 'namespace', 'default', 'pod-security.kubernetes.io/enforce=restricted');
}

function succeeds(url: string): Promise<boolean> {
  return fetch(url, { signal: AbortSignal.timeout(5_000) }).then(
    async (response) => (await response.text()) !== null && response.ok,
    () => false,
  );
}

async function api<T>(method: string, path: string, body?: object): Promise<T> {
  const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
  const content = body === undefined ? {} : { body: JSON.stringify(body), headers: { 'Content-Type': type } };
  return (await fetch(`${NAMESPACE}/${path}`, { method, ...content })).json() as Promise<T>;
}

/** Supports literal values, optional Secret keys, and the pod's name as the only field reference. */
async function resolve({ value, valueFrom }: Variable, pod: string): Promise<string | undefined> {
  const reference = valueFrom?.secretKeyRef;
  if (reference === undefined) return value?.replace('$(POD_NAME)', pod) ?? pod;
  const { data } = await api<{ data?: Record<string, string> }>('GET', `secrets/${reference.name}`);
  const encoded = data?.[reference.key];
  return encoded === undefined ? undefined : atob(encoded);
}

export class Kubelet {
  /** Pods whose containers are killed and kept from starting. */
  readonly down = new Set<string>();
  /** Pods that were deleted while they were ready and another node was not. */
  readonly unsafeDeletions: string[] = [];
  readonly #directory: string;
  /** By pod name. */
  readonly #containers = new Map<string, Container>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  container(pod: string): Container | undefined {
    return this.#containers.get(pod);
  }

  /** Reconciles the pods until the process exits. */
  async run(): Promise<never> {
    for (;;) {
      const { items } = await api<{ items: Pod[] }>('GET', 'pods');
      await Promise.all(items.map((pod) => this.#sync(pod)));
      await pause(SYNC_MS);
    }
  }

  async #sync(pod: Pod): Promise<void> {
    const { name, deletionTimestamp } = pod.metadata;
    if (pod.spec.nodeName === undefined) {
      // An unscheduled pod would be deleted immediately, without a graceful shutdown.
      await api('POST', `pods/${name}/binding`, { metadata: { name }, target: { name: 'machine' } });
      return;
    }
    const [{ image, readinessProbe }] = pod.spec.containers;
    const container = this.#containers.get(name) ?? { image, process: null, starts: 0, state: 'pending' };
    this.#containers.set(name, container);
    if (deletionTimestamp !== undefined) return this.#terminate(name, container);
    if (container.state === 'succeeded') return;
    if (this.down.has(name)) container.process?.kill('SIGKILL');
    else if (container.process === null) await this.#start(pod, container);
    const isReady =
      readinessProbe !== undefined &&
      (await succeeds(`http://${addressOf(name)}:7777${readinessProbe.httpGet.path}`));
    const hasSucceeded = pod.spec.restartPolicy === 'OnFailure' && container.process?.exitCode === 0;
    await this.#report(name, container, hasSucceeded ? 'succeeded' : isReady ? 'ready' : 'unready');
    if (!isRunning(container) && !hasSucceeded) container.process = null;
  }

  async #start({ metadata: { name }, spec }: Pod, container: Container): Promise<void> {
    const [{ image, command = ['quorate'], args = ['start', '1'], env = [] }] = spec.containers;
    const environment: NodeJS.ProcessEnv = { ...process.env };
    for (const variable of env) environment[variable.name] = await resolve(variable, name);
    const claim = spec.volumes?.find((volume) => volume.persistentVolumeClaim)?.persistentVolumeClaim;
    if (claim !== undefined) {
      // Keyed by UID, so that a recreated claim gets an empty volume.
      const { metadata } = await api<Pod>('GET', `persistentvolumeclaims/${claim.claimName}`);
      if (metadata.uid === undefined || metadata.deletionTimestamp !== undefined) return;
      environment.QUORATE_DATA = join(this.#directory, metadata.uid);
      environment.QUORATE_LISTEN = `${addressOf(name)}:7777`;
    }
    const [program = '', ...rest] = image === BROKEN_IMAGE ? ['false'] : [...command, ...args];
    const log = openSync(join(this.#directory, `${name}.log`), 'a');
    container.process = spawn(program, rest, { env: environment, stdio: ['ignore', log, log] });
    container.starts += 1;
  }

  async #terminate(name: string, container: Container): Promise<void> {
    if (container.state === 'ready') {
      const isDown = ([other, { state }]: [string, Container]) =>
        /^quorate-\d$/.test(other) && state !== 'ready';
      if ([...this.#containers].some(isDown)) this.unsafeDeletions.push(name);
      await this.#report(name, container, 'unready');
    }
    if (isRunning(container)) {
      if (!container.process?.killed) container.process?.kill('SIGTERM');
      return;
    }
    this.#containers.delete(name);
    await api('DELETE', `pods/${name}?gracePeriodSeconds=0`);
  }

  async #report(name: string, container: Container, state: Container['state']): Promise<void> {
    if (container.state === state) return;
    container.state = state;
    const ready = {
      type: 'Ready',
      status: state === 'ready' ? 'True' : 'False',
      lastTransitionTime: new Date(),
    };
    const status = { phase: state === 'succeeded' ? 'Succeeded' : 'Running', conditions: [ready] };
    await api('PATCH', `pods/${name}/status`, { status });
  }
}

function isRunning({ process: child }: Container): boolean {
  return child !== null && child.exitCode === null && child.signalCode === null;
}
