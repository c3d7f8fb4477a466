import { type ChildProcessByStdio, execFileSync, spawn, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { env, run } from './system.ts';

/** What happens to a blocked packet: it is silently dropped, or rejected with a TCP reset. */
export type Cut = 'drop' | 'reject';

/** What happens to the packets between nodes. */
export interface Distances {
  /** In milliseconds, between two nodes that count from 1. Each direction takes half. */
  roundTrip(a: number, b: number): number;
  /** Each packet's delay varies by up to this share, either way. Defaults to 0. */
  readonly jitter?: number;
  /** The share of packets that are dropped, in each direction. Defaults to 0. */
  readonly loss?: number;
}

/** Namespace names include the creator's PID, so that leftovers of a killed process can be recognized. */
const PREFIX = 'quorate';
const namespaces = (pid: number) => ({
  hub: `${PREFIX}-${pid}-hub`,
  of: (n: number) => `${PREFIX}-${pid}-${n}`,
});

/**
 * The firewall rules in each node's namespace. Clients are in neither set, so their packets always pass. So do resets;
 * otherwise, two sides that reject each other would never see the rejection.
 */
const RULES = `
table inet cut {
  set dropped { type ipv4_addr; }
  set rejected { type ipv4_addr; }
  chain incoming {
    type filter hook input priority 0;
    ip saddr @dropped drop
    ip saddr @rejected tcp flags & rst == 0 reject with tcp reset
  }
}`;

/** A token bucket that queues up to 400 ms of traffic, and drops the rest. */
const bucket = (kbits: number) => `tbf rate ${kbits}kbit burst 4kb latency 400ms`;

/** Returns the reason why this machine cannot create the network, or null if it can. */
export function missing(moreTools: Readonly<Record<string, string>> = {}): string | null {
  if (process.getuid?.() !== 0) return 'creating network namespaces requires root';
  const tools = { ip: 'iproute2', nft: 'nftables', nsenter: 'util-linux', setpriv: 'util-linux' };
  const absent = Object.entries({ ...tools, ...moreTools }).filter(
    ([tool]) => !env.PATH.split(':').some((directory) => existsSync(`${directory}/${tool}`)),
  );
  if (absent.length === 0) return null;
  return `missing ${absent.map(([tool, from]) => `${tool} (from ${from})`).join(' and ')}`;
}

/** Like `missing`, for a network with delays. */
export function missingForDelays(): string | null {
  if (!existsSync('/dev/net/tun')) return 'missing /dev/net/tun';
  return missing({ python3: 'python3' });
}

/** Network namespaces 1 to `size`, each with one address, joined by a bridge that this process can also reach. */
export class Network {
  readonly size: number;
  readonly #names = namespaces(process.pid);
  /** Each process gets its own /24 within 10.64.0.0/10. */
  readonly #subnet = `10.${64 + ((process.pid >> 8) % 64)}.${process.pid % 256}`;
  /** This process's interface to the bridge. */
  readonly #outside = `q${process.pid}`;
  readonly #cuts = new Map<string, Cut>();
  /** Each of these removes a limit on bandwidth or packet size. */
  readonly #limits: (() => Promise<unknown>)[] = [];

  #switch: Switch | null = null;

  constructor(size: number) {
    this.size = size;
  }

  /** The network lasts until `remove` is called or this process exits. */
  async create(): Promise<void> {
    removeNamespaces((pid) => pid === process.pid || !existsSync(`/proc/${pid}`));
    process.on('exit', this.remove);
    const { hub, of } = this.#names;
    await run('ip', ['netns', 'add', hub]);
    await this.#ip(hub, 'link add bridge type bridge', 'link set bridge up');
    await this.#ip(
      null,
      `link add ${this.#outside} type veth peer name outside netns ${hub}`,
      `address add ${this.ownAddress}/24 dev ${this.#outside}`,
      `link set ${this.#outside} up`,
    );
    await this.#ip(hub, 'link set outside master bridge', 'link set outside up');
    for (const n of this.#all) {
      await run('ip', ['netns', 'add', of(n)]);
      await this.#ip(hub, `link add node${n} type veth peer name eth0 netns ${of(n)}`);
      await this.#ip(hub, `link set node${n} master bridge`, `link set node${n} up`);
      await this.#ip(of(n), `address add ${this.address(n)}/24 dev eth0`, 'link set eth0 up');
      await feed(this.#nft(n), RULES);
    }
  }

  /** The address of node `n`, counting from 1. */
  address(n: number): string {
    return `${this.#subnet}.${n}`;
  }

  /** The address at which the nodes reach this process. */
  get ownAddress(): string {
    return this.address(254);
  }

  namespace(n: number): string {
    return `/run/netns/${this.#names.of(n)}`;
  }

  /** Blocks packets from `from` to `to`, in that direction only. */
  async cut(from: readonly number[], to: readonly number[], how: Cut): Promise<void> {
    for (const a of from) for (const b of to) if (a !== b) this.#cuts.set(`${a} ${b}`, how);
    await this.#apply(to);
  }

  /** The opposite of `cut`. */
  async restore(from: readonly number[], to: readonly number[]): Promise<void> {
    for (const a of from) for (const b of to) this.#cuts.delete(`${a} ${b}`);
    await this.#apply(to);
  }

  /** Limits what the node sends to all of its peers together, in kbit/s. Its clients are not affected. */
  async throttleEgress(n: number, kbits: number): Promise<void> {
    const namespace = this.#names.of(n);
    // HTB only separates the traffic: it passes a packet straight through unless its priority names a class.
    await this.#rootQueue(namespace, 'eth0', 'handle 1: htb');
    await tc(namespace, 'class add dev eth0 parent 1: classid 1:1 htb rate 1gbit');
    await tc(namespace, `qdisc add dev eth0 parent 1:1 ${bucket(kbits)}`);
    await this.#rule(n, 'output', `ip daddr != ${this.ownAddress} meta priority set 1:1`);
  }

  /** Limits everything that the node receives, in kbit/s. */
  async throttleIngress(n: number, kbits: number): Promise<void> {
    await this.#rootQueue(this.#names.hub, `node${n}`, bucket(kbits));
  }

  /** Silently drops larger packets between the node and its peers, like a path MTU black hole. */
  async limitPacketSize(n: number, bytes: number): Promise<void> {
    const source = (at: number) => (at === n ? `!= ${this.ownAddress}` : this.address(n));
    await Promise.all(
      this.#all.map((at) => this.#rule(at, 'input', `ip saddr ${source(at)} meta length > ${bytes} drop`)),
    );
  }

  /** Delays and drops packets between the nodes, but not those of clients. A later call replaces the distances. */
  async delay({ roundTrip, jitter = 0, loss = 0 }: Distances): Promise<void> {
    const delays = this.#all.flatMap((a) =>
      this.#peersOf(a).map((b) => [this.address(a), this.address(b), roundTrip(a, b) / 2]),
    );
    const isFirst = this.#switch === null;
    this.#switch ??= new Switch(this.#names.hub);
    await this.#switch.configure({ delays, jitter, loss });
    if (isFirst) await this.#routeThroughSwitch();
  }

  /** Removes all limits on bandwidth and packet size. */
  async removeLimits(): Promise<void> {
    await Promise.all(this.#limits.splice(0).map((remove) => remove()));
  }

  /** The bytes that the node's interface has received, including headers. */
  async receivedBytes(n: number): Promise<number> {
    const { stdout } = await run('ip', [
      '-netns',
      this.#names.of(n),
      '-json',
      '-stats',
      'link',
      'show',
      'eth0',
    ]);
    return JSON.parse(stdout)[0].stats64.rx.bytes;
  }

  async heal(nodes?: readonly number[]): Promise<void> {
    if (nodes === undefined) this.#cuts.clear();
    for (const key of this.#cuts.keys()) {
      if (key.split(' ').some((n) => nodes?.includes(Number(n)))) this.#cuts.delete(key);
    }
    await this.#apply(this.#all);
  }

  /** Takes the node's interface down, which also cuts off its clients. */
  async unplug(n: number): Promise<void> {
    await this.#ip(this.#names.of(n), 'link set eth0 down');
  }

  async plug(n: number): Promise<void> {
    await this.#ip(this.#names.of(n), 'link set eth0 up');
    // An interface that goes down loses its routes.
    if (this.#switch !== null) await this.#routePeers(n);
  }

  /** Blocks, so that no client runs between this and an exit. Without the network, its requests would take the default route. */
  readonly remove = (): void => {
    process.off('exit', this.remove);
    this.#switch?.stop();
    // Deleting the namespace would remove the link too, but only after a delay.
    spawnSync('ip', ['link', 'delete', this.#outside], { env });
    removeNamespaces((pid) => pid === process.pid);
  };

  get #all(): number[] {
    return Array.from({ length: this.size }, (_, index) => index + 1);
  }

  #peersOf(n: number): number[] {
    return this.#all.filter((other) => other !== n);
  }

  /** Makes the hub a router between the nodes. Packets still pass their interfaces, so all other faults keep working. */
  async #routeThroughSwitch(): Promise<void> {
    const { hub } = this.#names;
    const settings = `cd /proc/sys/net/ipv4 && echo 1 > ip_forward && echo 0 | tee conf/*/rp_filter`;
    await run('ip', ['netns', 'exec', hub, 'sh', '-c', settings]);
    await this.#ip(
      hub,
      `address add ${this.address(ROUTER)}/24 dev bridge`,
      `link set ${SWITCH_DEVICE} txqueuelen 10000 up`,
      `route add default dev ${SWITCH_DEVICE} table 1`,
      'rule add iif bridge table 1',
    );
    for (const n of this.#all) await this.#routePeers(n);
  }

  async #routePeers(n: number): Promise<void> {
    const routes = this.#peersOf(n).map(
      (peer) => `route replace ${this.address(peer)} via ${this.address(ROUTER)}`,
    );
    await this.#ip(this.#names.of(n), ...routes);
  }

  async #apply(nodes: readonly number[]): Promise<void> {
    await Promise.all(nodes.map((n) => feed(this.#nft(n), this.#ruleset(n))));
  }

  /** Uses a single transaction, so that a link that stays blocked is never briefly open. */
  #ruleset(n: number): string {
    const of = (how: Cut) =>
      this.#all.filter((from) => this.#cuts.get(`${from} ${n}`) === how).map((from) => this.address(from));
    return Object.entries({ dropped: of('drop'), rejected: of('reject') })
      .map(([set, addresses]) => {
        const add = addresses.length === 0 ? '' : `add element inet cut ${set} { ${addresses.join(', ')} }`;
        return `flush set inet cut ${set}\n${add}\n`;
      })
      .join('');
  }

  async #rootQueue(namespace: string, device: string, discipline: string): Promise<void> {
    await tc(namespace, `qdisc add dev ${device} root ${discipline}`);
    this.#limits.push(() => tc(namespace, `qdisc delete dev ${device} root`));
  }

  async #rule(n: number, hook: 'input' | 'output', rule: string): Promise<void> {
    const table = `table inet limit_${hook}`;
    await feed(
      this.#nft(n),
      `${table} {\nchain rules {\ntype filter hook ${hook} priority 0;\n${rule}\n}\n}\n`,
    );
    this.#limits.push(() => feed(this.#nft(n), `delete ${table}\n`));
  }

  #nft(n: number): string[] {
    return [`--net=${this.namespace(n)}`, 'nft', '-f', '-'];
  }

  async #ip(namespace: string | null, ...commands: string[]): Promise<void> {
    for (const command of commands) {
      await run('ip', [...(namespace === null ? [] : ['-netns', namespace]), ...command.split(' ')]);
    }
  }
}

/** The last part of the hub's address, which it has only in a network with delays. */
const ROUTER = 253;
const SWITCH_DEVICE = 'switch';

/** The process that runs switch.py. */
class Switch {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #replies: AsyncIterator<string>;

  constructor(namespace: string) {
    const program = fileURLToPath(new URL('./switch.py', import.meta.url));
    const args = [`--net=/run/netns/${namespace}`, 'python3', program, SWITCH_DEVICE];
    this.#child = spawn('nsenter', args, { stdio: ['pipe', 'pipe', 'inherit'], env });
    this.#child.stdin.on('error', () => {});
    this.#replies = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
  }

  async configure(settings: object): Promise<void> {
    this.#child.stdin.write(`${JSON.stringify(settings)}\n`);
    if ((await this.#replies.next()).done) throw new Error('the switch has exited');
  }

  stop(): void {
    this.#child.stdin.end();
  }
}

async function tc(namespace: string, command: string): Promise<void> {
  await run('tc', ['-netns', namespace, ...command.split(' ')]);
}

function feed(args: readonly string[], input: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const child = spawn('nsenter', args, { stdio: ['pipe', 'ignore', 'pipe'], env });
    let said = '';
    child.stderr.on('data', (chunk: Buffer) => {
      said += chunk.toString();
    });
    child.on('error', reject);
    child.on('close', (code) => {
      if (code === 0) resolve();
      else reject(new Error(`${args.join(' ')} exited with code ${code}: ${said}`));
    });
    child.stdin.end(input);
  });
}

function removeNamespaces(isCreator: (pid: number) => boolean): void {
  const list = execFileSync('ip', ['netns', 'list'], { env, encoding: 'utf8' });
  // This fails if another process has just removed the same leftover.
  for (const [name, pid] of list.matchAll(new RegExp(`^${PREFIX}-(\\d+)-\\S+`, 'gm')))
    if (isCreator(Number(pid))) spawnSync('ip', ['netns', 'delete', name], { env });
}
