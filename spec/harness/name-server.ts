import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';

const HEADER_BYTES = 12;
const TYPE_A = 1;
/** The flags of a response from a recursive server. */
const [NO_ERROR, NO_SUCH_NAME] = [0x8180, 0x8183];
/** An A record up to its data: a pointer to the question's name, the type, the class, a TTL of 0, and the length. */
const RECORD = [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4];

/** A DNS server (RFC 1035) for IPv4 addresses, which can be slow or ignore some names. */
export class NameServer {
  delayMs = 0;
  readonly ignored = new Set<string>();
  #socket: Socket | null = null;

  /** `records` maps names to addresses. */
  async listen(host: string, records: ReadonlyMap<string, string>): Promise<void> {
    const socket = createSocket('udp4', (query, { port, address }) => {
      const { name, response } = resolve(query, records);
      if (this.ignored.has(name)) return;
      setTimeout(() => this.#socket?.send(response, port, address), this.delayMs);
    });
    this.#socket = socket;
    await once(socket.bind(53, host), 'listening');
  }

  heal(): void {
    this.delayMs = 0;
    this.ignored.clear();
  }

  close(): void {
    this.#socket?.close();
    this.#socket = null;
  }
}

function resolve(query: Buffer, records: ReadonlyMap<string, string>) {
  const labels: string[] = [];
  let at = HEADER_BYTES;
  for (let length = query.readUInt8(at++); length > 0; length = query.readUInt8(at++)) {
    labels.push(query.toString('latin1', at, at + length));
    at += length;
  }
  const name = labels.join('.').toLowerCase();
  const address = query.readUInt16BE(at) === TYPE_A ? records.get(name) : undefined;
  const answer = address === undefined ? [] : [...RECORD, ...address.split('.').map(Number)];
  const response = Buffer.concat([query.subarray(0, at + 4), Buffer.from(answer)]);
  response.writeUInt16BE(records.has(name) ? NO_ERROR : NO_SUCH_NAME, 2);
  // The number of answers, and then those of authority and additional records.
  response.writeUInt16BE(address === undefined ? 0 : 1, 6);
  response.writeUInt32BE(0, 8);
  return { name, response };
}
