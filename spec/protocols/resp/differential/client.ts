/** A client that keeps replies exactly as they were sent, since libraries hide the differences between types. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Command } from './sequences.ts';

export interface Reply {
  /** The whole reply, with one character per byte. */
  readonly text: string;
  /** Those of an array, set or map. */
  readonly elements: readonly Reply[];
}

/** Returns null if the reply at `start` is incomplete. */
function parse(input: string, start: number): Reply | null {
  let end = input.indexOf('\r\n', start) + 2;
  if (end === 1) return null;
  const [type, length] = [input.charAt(start), Number(input.slice(start + 1, end - 2))];
  const elements: Reply[] = [];
  if ('$='.includes(type) && length >= 0) end += length + 2;
  while ('*~%'.includes(type) && elements.length < (type === '%' ? 2 * length : length)) {
    const element = parse(input, end);
    if (element === null) return null;
    elements.push(element);
    end += element.text.length;
  }
  return end > input.length ? null : { text: input.slice(start, end), elements };
}

const encode = (command: Command) =>
  `*${command.length}\r\n${command.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')}`;

export class Client {
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  static async connect(port: number): Promise<Client> {
    const socket = connect(port, '127.0.0.1').setEncoding('latin1').setNoDelay();
    await once(socket, 'connect');
    return new Client(socket);
  }

  /** Pipelines the commands. Rejects if the server stops replying. */
  async send(commands: readonly Command[]): Promise<Reply[]> {
    this.#socket.write(commands.map(encode).join(''));
    const replies: Reply[] = [];
    let [input, at] = ['', 0];
    while (replies.length < commands.length) {
      const reply = parse(input, at);
      if (reply === null)
        input += (await once(this.#socket, 'data', { signal: AbortSignal.timeout(30_000) }))[0];
      else {
        replies.push(reply);
        at += reply.text.length;
      }
    }
    return replies;
  }

  close(): void {
    this.#socket.destroy();
  }
}
