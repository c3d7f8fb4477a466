/**
 * Sockets that are read into memory which all of them share. node:net takes memory of its own for each read, which costs about
 * as much as understanding the request in it, and collecting that later as much again.
 */
import { connect as connectSocket, Socket, type TcpNetConnectOpts } from 'node:net';
import type { Duplex } from 'node:stream';

/** Bytes of one read at the most, as many as libuv suggests. */
const READ_BYTES = 65_536;
const memory = Buffer.allocUnsafeSlow(READ_BYTES);
/** On Windows a read gets its memory long before there is anything to read, so it cannot be shared. */
const isShared = process.platform !== 'win32';

const receivers = new WeakMap<Duplex, (bytes: Buffer) => void>();

/** Like `connect` of node:net, but the socket reads into the shared memory. */
export function connect(options: TcpNetConnectOpts): Socket {
  const socket: Socket = connectSocket(isShared ? { ...options, onread: reading(() => socket) } : options);
  return socket;
}

/** Fields that node:net sets on an accepted socket, and that its types do not declare. */
interface Accepted {
  _handle?: object | null;
  _server?: object;
}

/**
 * Replaces a socket that a server has just accepted by one that reads into the shared memory: a server offers no such
 * option. The new socket counts as that server's connection, and `accepted` must not be used any more.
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

/** Bytes that a paused TLS socket still reads. */
const READ_AHEAD_BYTES = 256;

/**
 * Makes a TLS socket stop reading soon after it is paused. By default it goes on for 64 kB and keeps a Buffer per
 * record, which takes 10 MB if each record holds one byte. The `highWaterMark` option would also throttle writes.
 */
export function limitReadAhead(socket: Socket & { _readableState?: { highWaterMark: number } }): void {
  if (socket._readableState !== undefined) socket._readableState.highWaterMark = READ_AHEAD_BYTES;
}

/** Passes received bytes to `receiver`, in place of events. The bytes are valid only until it returns. */
export function receive(socket: Duplex, receiver: (bytes: Buffer) => void): void {
  receivers.set(socket, receiver);
  // For bytes that were read before, and for sockets that do not use the shared memory.
  socket.on('data', receiver);
}

/** Turns the socket into an ordinary stream again. */
export function stopReceiving(socket: Duplex, receiver: (bytes: Buffer) => void): void {
  receivers.delete(socket);
  socket.off('data', receiver);
}

function reading(socketOf: () => Socket) {
  return {
    buffer: memory,
    callback(length: number): boolean {
      const socket = socketOf();
      const receiver = receivers.get(socket);
      const bytes = memory.subarray(0, length);
      if (receiver === undefined || socket.readableFlowing !== true) return socket.push(Buffer.from(bytes));
      receiver(bytes);
      return true;
    },
  };
}
