/** The Redis protocol server (https://redis.io/docs/latest/develop/reference/protocol-spec/). */

import { type AddressInfo, createServer, type Socket } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import { endWith } from '../../base/net/sockets.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import type { ConnectionLimits } from '../../base/overload/connection-limits.ts';
import { Gate } from '../../base/overload/gate.ts';
import { MemoryBudget } from '../../base/overload/memory-budget.ts';
import { Scheduler } from '../../base/overload/scheduler.ts';
import { freeMemoryGauge, MEMORY } from '../../base/runtime/memory.ts';
import { bind, Listener } from '../../base/security/listener.ts';
import type { Security } from '../../base/security/security.ts';
import type { Api } from '../../service/api/service.ts';
import type { Access } from '../../service/auth/access.ts';
import type { Settings } from '../../service/settings.ts';
import { CommandError } from './arguments.ts';
import { RespConnection } from './connection.ts';
import { ErrorLog, UNPARSED } from './error-log.ts';
import { Increments } from './increments.ts';
import { Cursors } from './keyspace.ts';
import { error } from './reply.ts';
import type { ScriptCache } from './scripts/cache.ts';
import { ScriptRunner } from './scripts/runner.ts';
import { createInterpreter, type StartWorker } from './scripts/threads.ts';

/** Units of work (about one operation each) before yielding: for one Redis connection, and for all combined. */
export const WORK_PER_CONNECTION = 512;
export const WORK_PER_TURN = 2_048;

export interface RespServer {
  /** With port 0, the operating system picks a port. Rejects if the address can't be bound. */
  listen(port: number, host?: string): Promise<AddressInfo>;
  /** Call this every TICK_MS if the server `waitsForMajority`. */
  tick(): void;
  /** See `ScriptRunner.slowSteps`. */
  slowSteps(): number;
  /**
   * Call this every ISOLATION_DISCONNECT_INTERVAL_MS. On a node without a majority, it closes the connections that
   * were already open at the previous call, so that their clients fail over. Each gets its outstanding replies first,
   * so no client has to resend a command that ran. New connections are still served, to report the error.
   */
  dismiss(): void;
  /**
   * Stops accepting, and gives commands in flight `timeoutMs` to finish. Returns how many connections it had to drop.
   */
  stop(timeoutMs: number): Promise<number>;
}

export interface RespServerOptions extends Api {
  readonly access: Access;
  readonly clients: ConnectionLimits;
  readonly security: Security;
  readonly durability: Settings['durability'];
  readonly scripts: ScriptCache;
  /**
   * Whether commands wait until a restarted node has reached a majority, or ISOLATION_GRACE_TICKS have passed. Redis clients
   * reconnect as soon as the port opens, send all that they have queued, and don't retry after an error.
   */
  readonly waitsForMajority?: boolean;
  readonly gate?: Gate;
  /** Called for each command that is shed. */
  readonly onShed?: (isRead: boolean) => void;
  /** Bytes that all connections may hold together. Defaults to MEMORY.redisBytes. */
  readonly memoryLimit?: number | undefined;
  /** Bytes that Lua may take before it counts toward `memoryLimit`. Defaults to MEMORY.luaBytes. */
  readonly luaBytes?: number | undefined;
  /** Bytes that the node can still take. Defaults to a measurement. */
  readonly freeBytes?: (() => number) | undefined;
  /** Defaults to starting a thread. */
  readonly startWorker?: StartWorker;
  readonly log: Log;
  readonly onError: (error: unknown) => void;
}

const FULL = error('ERR max number of clients reached');
const NO_TLS = error('ERR this port requires TLS');

/** A smaller budget would close connections that a node with memory to spare can serve, so Lua takes only what the node lacks. */
function budgetOf(options: RespServerOptions, usedByLua: () => number): MemoryBudget {
  const {
    memoryLimit = MEMORY.redisBytes,
    luaBytes = MEMORY.luaBytes,
    freeBytes = freeMemoryGauge(options.service.clock),
  } = options;
  return new MemoryBudget(memoryLimit, () => {
    const excess = usedByLua() - luaBytes;
    return excess <= 0 ? 0 : Math.min(excess, Math.max(0, memoryLimit - freeBytes()));
  });
}

export function createRespServer(options: RespServerOptions): RespServer {
  const { service, clients, security, scripts, onError } = options;
  const { clock } = service;
  const connections = new Map<Socket, RespConnection>();
  const dismissible = new WeakSet<RespConnection>();
  let port = 0;
  let isHeld = options.waitsForMajority === true;
  const interpreter = createInterpreter(clock, onError, options.startWorker);
  const runner = new ScriptRunner({ ...options, interpreter, metrics: scripts.metrics });
  const errors = new ErrorLog(options.log, clock);
  const shared = {
    gate: new Gate(clock),
    onShed: () => {},
    ...options,
    interpreter,
    runner,
    errors,
    log: throttled(options.log, { by: ['token'], clock }),
    cursors: new Cursors(),
    increments: new Increments(options, onError),
    scheduler: new Scheduler({ perConnection: WORK_PER_CONNECTION, perTurn: WORK_PER_TURN }, clock),
    memory: budgetOf(options, () => interpreter.bytes + scripts.bytes),
    get port() {
      return port;
    },
    clients: () => connections.size,
    totals: { connections: 0, commands: 0 },
    busy: (socket: Socket) => clients.busy(socket),
    idle: (socket: Socket) => clients.idle(socket),
  };
  const serve = (socket: Socket) => {
    const isAdmitted = clients.enter(socket);
    if (isAdmitted)
      connections.set(socket, new RespConnection(socket, { ...shared, access: accessOf(socket, options) }));
    else endWith(socket.on('error', () => {}).resume(), FULL, clock);
    if (isAdmitted && isHeld) socket.pause();
    socket.once('close', () => {
      connections.delete(socket);
      clients.leave(socket);
    });
  };
  const reject = (socket: Socket) => requireTls(socket, errors, clock);
  const listener = new Listener({ clock, security, clients, serve, reject });
  const server = createServer({ allowHalfOpen: true }, (accepted) => listener.enter(accepted));
  return {
    async listen(wanted, host) {
      const address = await bind(server, clock, wanted, host, 'redis');
      server.on('error', onError);
      port = address.port;
      return address;
    },
    slowSteps: () => runner.slowSteps,
    tick() {
      if (!isHeld || (service.self !== null && service.isolation()?.isLasting === false)) return;
      isHeld = false;
      for (const socket of connections.keys()) socket.resume();
    },
    dismiss() {
      if (!service.isolation()?.isLasting) return;
      for (const connection of connections.values()) {
        if (dismissible.delete(connection)) connection.end();
        else dismissible.add(connection);
      }
    },
    async stop(timeoutMs) {
      const closed = new Promise((resolve) => server.close(resolve));
      listener.close();
      for (const connection of connections.values()) connection.end();
      let dropped = 0;
      const timer = clock.setTimeout(() => {
        dropped = connections.size;
        for (const socket of connections.keys()) socket.destroy();
      }, timeoutMs);
      await closed;
      clock.clear(timer);
      runner.close();
      await interpreter.close();
      return dropped;
    },
  };
}

function requireTls(socket: Socket, errors: ErrorLog, clock: Clock): void {
  errors.inspect({ socket, client: null }, UNPARSED, NO_TLS);
  endWith(socket.resume(), NO_TLS, clock);
}

/** AUTH fails if the token has reached its connection limit. */
function accessOf(socket: Socket, { access, clients }: RespServerOptions): Access {
  return {
    anonymous: access.anonymous,
    reportFailure: (attempt) => access.reportFailure(attempt),
    authenticate(secret, name) {
      const client = access.authenticate(secret, name);
      if (client === null || client === access.anonymous || clients.claim(socket, client)) return client;
      throw new CommandError('ERR max number of clients reached for this token');
    },
  };
}
