/**
 * Sockets that all read into one shared buffer. By default, node:net allocates a buffer for every read, which costs
 * about as much as parsing the request in it, and as much again in garbage collection.
 */
import { connect as connectSocket, Socket, type TcpNetConnectOpts } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { Duplex } from 'node:stream';
import type { Clock } from '../clock.ts';
import { LINGER_MS } from '../limits.ts';

/** The maximum size of one read, as suggested by libuv. */
const READ_BYTES = 65_536;
const sharedBuffer = Buffer.allocUnsafeSlow(READ_BYTES);
/** On Windows, a read claims its buffer long before any data arrives, so the buffer cannot be shared. */
const isShared = process.platform !== 'win32';

const receivers = new WeakMap<Duplex, (bytes: Buffer) => void>();

/** Like `connect` from node:net, but the socket reads into the shared buffer. */
export function connect(options: TcpNetConnectOpts): Socket {
  const socket: Socket = connectSocket(isShared ? { ...options, onread: reading(() => socket) } : options);
  return socket;
}

/** Fields that node:net sets on an accepted socket, but doesn't declare. */
interface Accepted {
  _handle?: object | null;
  _server?: object;
}

/**
 * Replaces a newly accepted socket with one that reads into the shared buffer, since servers have no option for that.
 * The new socket counts as the server's connection, and `accepted` must no longer be used.
 */
export function adopt(accepted: Socket & Accepted): Socket {
  const { _handle: handle, _server, allowHalfOpen } = accepted;
  if (!isShared || handle === undefined || handle === null) return accepted;
  accepted._handle = null;
  const options: object = { handle, allowHalfOpen, onread: reading(() => socket) };
  const socket = new Socket(options);
  if (accepted.readableLength > 0) socket.unshift(accepted.read(accepted.readableLength));
  return Object.assign(socket, { server: _server, _server });
}

/**
 * Sends a short, final message, and closes the socket within LINGER_MS. The client may never close its side, and in Node.js
 * 26.10.0, a write to a TLS socket can stay pending forever.
 */
export function endWith(socket: Duplex, message: string, clock: Clock): void {
  socket.end(message);
  const timer = clock.setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once('close', () => clock.clear(timer));
}

/** Bytes that a paused TLS socket still reads. */
const READ_AHEAD_BYTES = 256;

/**
 * Makes a TLS socket stop reading soon after it is paused. By default it reads another 64 kB and keeps a Buffer per
 * record, which takes 10 MB if each record holds one byte. The `highWaterMark` option would also throttle writes.
 */
export function limitReadAhead(socket: Socket & { _readableState?: { highWaterMark: number } }): void {
  if (socket._readableState !== undefined) socket._readableState.highWaterMark = READ_AHEAD_BYTES;
}

/** Passes received bytes directly to `receiver` instead of emitting events. They are valid only until it returns. */
export function receive(socket: Duplex, receiver: (bytes: Buffer) => void): void {
  receivers.set(socket, receiver);
  // Covers bytes that are already buffered, and sockets that don't use the shared buffer.
  socket.on('data', receiver);
}

/** Turns the socket back into an ordinary stream. */
export function stopReceiving(socket: Duplex, receiver: (bytes: Buffer) => void): void {
  receivers.delete(socket);
  socket.off('data', receiver);
}

function reading(socketOf: () => Socket) {
  return {
    buffer: sharedBuffer,
    callback(length: number): boolean {
      const socket = socketOf();
      const receiver = receivers.get(socket);
      const bytes = sharedBuffer.subarray(0, length);
      if (receiver === undefined || socket.readableFlowing !== true) return socket.push(Buffer.from(bytes));
      receiver(bytes);
      return true;
    },
  };
}

/** Whether an interface of this machine has the address. All of 127.0.0.0/8 is local, although only one is listed. */
export function isLocalHost(host: string): boolean {
  if (host.startsWith('127.')) return true;
  return Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === host));
}
