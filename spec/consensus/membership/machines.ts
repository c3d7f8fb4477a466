/**
 * Complete nodes inside the test process, with real links and routes, in-memory stores, and connections that can be
 * cut. They share a fake clock, which advances whenever the network is idle.
 */

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo, Socket, TcpNetConnectOpts } from 'node:net';
import type { ExecutionContext } from 'ava';
import { createService, type Service } from '../../../src/app/node/service.ts';
import { type Clock, SYSTEM_CLOCK } from '../../../src/base/clock.ts';
import { DEFAULT_MAX_ENTRIES, MAX_RETENTION_MS, TICK_MS } from '../../../src/base/limits.ts';
import { NO_CREDENTIALS } from '../../../src/base/security/credentials.ts';
import { type OpenOptions, Security } from '../../../src/base/security/security.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import type { Predecessor } from '../../../src/consensus/store/store.ts';
import { Links } from '../../../src/consensus/transport/links.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import type { CounterTypes } from '../../../src/counter/state/state.ts';
import { createHandler } from '../../../src/protocols/http/app.ts';
import { type Access, NO_TOKENS } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import type { Settings } from '../../../src/service/settings.ts';
import { FakeClock } from '../../fake-clock.ts';
import { STOPPED_GAUGES } from '../cluster/clock.ts';
import { MemoryDisk, MemoryStore } from '../store/memory-store.ts';
import { NO_TIMEOUTS } from '../transport/nodes.ts';
import { ask } from '../transport/raw.ts';
import { quiet, trackTraffic } from '../transport/traffic.ts';

const PATIENCE_MS = 60_000;
const POLL_INTERVAL_MS = 5 * TICK_MS;

/** The connections that one machine opens. */
class Cables extends Security {
  readonly cut = new Set<number>();
  readonly #opened = new Map<Socket, number>();

  /** Makes HTTP requests to peers go through `open` too. */
  override get isEnabled(): boolean {
    return true;
  }

  override async open(to: TcpNetConnectOpts, opening: OpenOptions): Promise<Socket> {
    const socket = this.cut.has(to.port) ? null : await super.open(to, opening);
    if (socket === null || this.cut.has(to.port)) {
      socket?.destroy();
      throw new Error('cut');
    }
    this.#opened.set(socket, to.port);
    return socket;
  }

  pull(port: number): void {
    this.cut.add(port);
    for (const [socket, to] of this.#opened) if (to === port) socket.destroy();
  }
}

/** Hosts one node, and keeps its port while the node is stopped. */
export class Machine {
  disk = new MemoryDisk(COUNTER_MACHINE, randomUUID());
  /** Set if `disk` has taken the place of a damaged one. */
  predecessor: Predecessor | undefined;
  access: Access = NO_TOKENS;
  /** Sent with each request. */
  headers: Record<string, string> = {};
  log = '';
  hasLeft = false;
  service: Service | null = null;
  /** Stops the node's ticks, so that none of its links or writes times out. */
  freeze = () => {};
  thaw = () => {};
  readonly clock: Clock;
  readonly cables: Cables;
  readonly server = createServer(NO_TIMEOUTS).listen(0, '127.0.0.1');
  #stop: (() => Promise<void>) | null = null;

  constructor(clock: Clock) {
    this.clock = clock;
    this.cables = new Cables(NO_CREDENTIALS, { clock });
    this.server.on('connection', (socket) => {
      if (this.#stop === null) socket.destroy();
    });
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  async start(): Promise<void> {
    const { clock, server, port, cables: security } = this;
    const store = Object.assign(new MemoryStore(this.disk), {
      predecessor: this.predecessor,
      rejection: null,
      setRejection: async () => {},
    });
    const boot = randomUUID();
    const log = (...line: unknown[]) => {
      this.log += `${JSON.stringify(line)}\n`;
    };
    const service = createService({
      clock,
      settings: {
        durability: 'disk',
        minority: 'accept',
        commitTimeout: 60_000,
        readTimeout: 60_000,
        keyRetention: MAX_RETENTION_MS,
        maxKeys: DEFAULT_MAX_ENTRIES,
      } as Settings,
      store,
      boot,
      log,
      trace: null,
      failed: log,
      left: () => {
        this.hasLeft = true;
      },
      listening: () => ({ host: '127.0.0.1', port }),
      createLinks: (listener) =>
        new Links({
          clock,
          timeouts: peerTimeouts(),
          machine: COUNTER_MACHINE,
          gauges: STOPPED_GAUGES,
          log,
          random: Math.random,
          nonce: boot,
          id: store.identity,
          listener,
          security,
        }),
    });
    this.service = service;
    const { addRoutes: peerRoutes, accept } = service.node.links;
    const { serve } = createHandler({
      service,
      execute: service.execute,
      authenticator: new Authenticator(this.access),
      peerRoutes,
      onError: log,
    });
    await service.node.resume();
    server.on('request', serve).on('upgrade', accept);
    this.thaw = () => {
      const ticker = clock.setInterval(() => service.tick(), TICK_MS);
      this.freeze = () => clock.clear(ticker);
    };
    this.thaw();
    this.#stop = async () => {
      this.#stop = null;
      server.off('request', serve).off('upgrade', accept).closeAllConnections();
      this.freeze();
      await service.node.stop();
    };
    await service.node.bootstrap.locate();
  }

  async stop(): Promise<void> {
    await this.#stop?.();
  }

  /** Restarts the node, by default on an empty disk. */
  async startOn(disk = new MemoryDisk(COUNTER_MACHINE, randomUUID())): Promise<void> {
    await this.stop();
    this.disk = disk;
    await this.start();
  }

  /** Stops the node, and leaves what `openOrRepair` does after damage: an empty disk that names the old one. */
  async damage(): Promise<void> {
    await this.stop();
    const { identity: id, allPending, position } = this.disk;
    this.predecessor = { id, directory: 'n.damaged', drainedAt: allPending.size === 0 ? position : null };
    this.disk = new MemoryDisk(COUNTER_MACHINE, randomUUID());
  }

  copyOfDisk(): MemoryDisk<CounterTypes> {
    const { identity, counters, allPending } = this.disk;
    const maps = { counters: new Map(counters), allPending: new Map(allPending) };
    return Object.assign(new MemoryDisk(COUNTER_MACHINE, identity), this.disk, maps);
  }

  /** Returns the status and the body as one string. */
  async ask(path: string, body?: string): Promise<string> {
    const { status, text } = await ask(this.address, path, body, this.headers);
    return `${status} ${text}`;
  }

  configure(nodes: readonly (Machine | string)[], more: object = {}): Promise<string> {
    const actors = nodes.map((node) => (typeof node === 'string' ? node : node.address));
    return this.ask('/config', JSON.stringify({ actors, ...more }));
  }

  /** Lets time pass until `attempt` returns a truthy value, and resolves with that. */
  async until<T>(what: string, attempt: () => T | Promise<T>): Promise<Exclude<NonNullable<T>, false>> {
    for (const deadline = this.clock.monotonic() + PATIENCE_MS; this.clock.monotonic() < deadline;) {
      const result = await attempt();
      if (result) return result as Exclude<NonNullable<T>, false>;
      await this.clock.pause(POLL_INTERVAL_MS);
    }
    throw new Error(`timed out waiting until ${what}`);
  }

  async says(path: string, wanted: RegExp): Promise<void> {
    await this.until(`${path} matches ${wanted}`, async () => wanted.test(await this.ask(path)));
  }

  async leaves(): Promise<void> {
    await this.until('the node leaves', () => this.hasLeft);
    await this.stop();
  }
}

type Five = [Machine, Machine, Machine, Machine, Machine];

/** Starts five nodes. The first `size` of them form a cluster in which the counter `a` is 5. */
export function machines(t: ExecutionContext, size: number, more: Partial<Machine> = {}): Promise<Five> {
  const clock = new FakeClock();
  const all = Array.from({ length: 5 }, () => Object.assign(new Machine(clock), more)) as Five;
  for (const { server } of all) trackTraffic(server);
  let isRunning = true;
  const running = (async () => {
    for (await quiet(); isRunning; await quiet()) clock.advance(TICK_MS);
  })();
  t.teardown(() => {
    isRunning = false;
    return running;
  });
  return startAll(t, all, size);
}

/** Like `machines`, for a test that also waits for processes or files, which a fake clock would outrun. */
export function machinesInRealTime(t: ExecutionContext, size: number): Promise<Five> {
  return startAll(t, Array.from({ length: 5 }, () => new Machine(SYSTEM_CLOCK)) as Five, size);
}

async function startAll(t: ExecutionContext, all: Five, size: number): Promise<Five> {
  t.teardown(async () => {
    if (!t.passed) for (const { address, log } of all) t.log(`${address}\n${log}`);
    for (const machine of all) await machine.stop();
    for (const { server } of all) server.close().closeAllConnections();
  });
  await Promise.all(all.map(({ server }) => once(server, 'listening')));
  for (const machine of all) await machine.start();
  const nodes = all.slice(0, size);
  for (const node of nodes) await node.configure(nodes);
  for (const node of nodes) await node.says('/readyz', new RegExp(`${size} of ${size}`));
  await nodes[0]?.ask('/counter/a', '5');
  return all;
}

export function cut(one: Machine, ...others: Machine[]): void {
  for (const other of others) {
    one.cables.pull(other.port);
    other.cables.pull(one.port);
  }
}

export function heal(...all: Machine[]): void {
  for (const { cables } of all) cables.cut.clear();
}
