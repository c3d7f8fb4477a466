import { connect, type Socket } from 'node:net';
import type { PeerClient, SummingPeer } from './peer.ts';

const END = '\r\n';

/** A line whose words are separated by spaces, or the words themselves if one contains a space. */
type Command = string | readonly string[];

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A running server that speaks the Redis protocol. */
export interface RunningResp extends SummingPeer {
  /** The address of the node that leads the counters. */
  readonly address: Address;
}

/**
 * Opens a client that uses INCRBY. `waits` follow each increment or pipeline of increments, and the last must return at
 * least 1.
 */
export async function openCounting(address: Address, waits: readonly string[] = []): Promise<PeerClient> {
  const connection = await RespClient.open(address);
  const write = async (commands: readonly string[]) => {
    const answers = await connection.send([...commands, ...waits]);
    if (waits.length > 0 && Number(answers.at(-1)) < 1) throw new Error(`${waits} returned ${answers}`);
  };
  return {
    add: (counter, amount) => write([`INCRBY ${counter} ${amount}`]),
    addEach: (counters) => write(counters.map((counter) => `INCR ${counter}`)),
    async read(counter) {
      const [value] = await connection.send([`GET ${counter}`]);
      return BigInt(value ?? '');
    },
    close: () => connection.close(),
  };
}

/**
 * A minimal RESP client for Quorate, Redis and Valkey. It sends a few commands at once and waits for all their replies.
 * To keep its overhead low, it parses only the reply types that counters need.
 */
export class RespClient {
  readonly #socket: Socket;
  #received = '';
  #broken: Error | null = null;
  #waiting: {
    readonly count: number;
    readonly resolve: (answers: string[]) => void;
    readonly reject: (error: Error) => void;
  } | null = null;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.setEncoding('latin1');
    socket.on('data', (chunk: string) => {
      this.#received += chunk;
      this.#parse();
    });
    socket.on('error', (error) => this.#fail(error));
    socket.on('close', () => this.#fail(new Error('the connection was closed')));
  }

  static open({ host, port }: Address): Promise<RespClient> {
    return new Promise((resolve, reject) => {
      const socket = connect(port, host, () => {
        socket.off('error', reject);
        resolve(new RespClient(socket));
      });
      socket.once('error', reject);
    });
  }

  /** Sends a pipeline. An array reply yields its last element, and nil an empty string. */
  send(commands: readonly Command[]): Promise<string[]> {
    if (this.#broken !== null) return Promise.reject(this.#broken);
    return new Promise((resolve, reject) => {
      this.#waiting = { count: commands.length, resolve, reject };
      this.#socket.write(commands.map(encode).join(''));
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #fail(error: Error): void {
    this.#broken ??= error;
    const waiting = this.#waiting;
    this.#waiting = null;
    waiting?.reject(error);
  }

  #parse(): void {
    if (this.#waiting === null || !this.#received.endsWith(END)) return;
    const lines = this.#received.slice(0, -END.length).split(END);
    const answers: string[] = [];
    while (lines.length > 0) {
      const answer = parseReply(lines);
      if (answer === null) return;
      if (answer instanceof Error) {
        this.#fail(answer);
        return;
      }
      answers.push(answer);
    }
    if (answers.length < this.#waiting.count) return;
    const { resolve } = this.#waiting;
    this.#received = '';
    this.#waiting = null;
    resolve(answers);
  }
}

/** Encodes a RESP array, as client libraries do. Servers take longer to parse inline commands. */
export function encode(command: Command): string {
  const words = typeof command === 'string' ? command.split(' ') : command;
  return `*${words.length}${END}${words.map((word) => `$${word.length}${END}${word}${END}`).join('')}`;
}

/** Consumes one reply from `lines`. Returns null if it is incomplete. */
function parseReply(lines: string[]): string | Error | null {
  const line = lines.shift() ?? '';
  const rest = line.slice(1);
  switch (line[0]) {
    case ':':
      return rest;
    case '-':
      return new Error(rest);
    case '$':
      return rest === '-1' ? '' : (lines.shift() ?? null);
    case '*':
      return (
        Array.from({ length: Number(rest) }, () => (lines.length > 0 ? parseReply(lines) : null)).at(-1) ??
        null
      );
    default:
      return new Error(`unexpected reply: ${line}`);
  }
}
