import { connect, isIP, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';

export interface LoadResponse {
  readonly status: number;
  readonly body: string;
}

interface PendingResponse {
  readonly resolve: (response: LoadResponse) => void;
  readonly reject: (error: Error) => void;
}

/**
 * A minimal HTTP client: one keep-alive connection, one request at a time, and only responses with a Content-Length.
 * Its low overhead lets a benchmark measure the server. It reconnects if the server closes an idle connection.
 */
export class LoadClient {
  readonly #hostname: string;
  readonly #port: number;
  /** The headers that every request carries. */
  readonly #headers: string;
  readonly #tls: ConnectionOptions | null;
  #socket: Socket | null = null;
  #received = '';
  #waiting: PendingResponse | null = null;

  /** Connects lazily, on the first request. */
  constructor(url: string, token?: string, tls: ConnectionOptions = {}) {
    const { hostname, port, host, protocol } = new URL(url);
    this.#hostname = hostname.replace(/^\[|]$/g, '');
    this.#tls =
      protocol === 'https:' ? { ...(isIP(this.#hostname) === 0 && { servername: hostname }), ...tls } : null;
    this.#port = Number(port || (this.#tls === null ? 80 : 443));
    this.#headers = `Host: ${host}\r\n${token === undefined ? '' : `Authorization: Bearer ${token}\r\n`}`;
  }

  static async open(url: string, token?: string, tls?: ConnectionOptions): Promise<LoadClient> {
    const client = new LoadClient(url, token, tls);
    client.#socket = await client.#connect();
    return client;
  }

  /** `headers` holds additional header lines, each ending in CRLF. */
  post(path: string, body: string, headers = ''): Promise<LoadResponse> {
    return this.#write('POST', path, body, headers);
  }

  put(path: string, body: string, headers = ''): Promise<LoadResponse> {
    return this.#write('PUT', path, body, headers);
  }

  delete(path: string, headers = ''): Promise<LoadResponse> {
    return this.#write('DELETE', path, '', headers);
  }

  get(path: string, headers = ''): Promise<LoadResponse> {
    return this.#send(`GET ${path} HTTP/1.1\r\n${this.#headers}${headers}\r\n`);
  }

  /** Rejects the request in flight, if any. */
  close(): void {
    this.#socket?.destroy();
  }

  #write(method: string, path: string, body: string, headers: string): Promise<LoadResponse> {
    return this.#send(
      `${method} ${path} HTTP/1.1\r\n${this.#headers}${headers}Content-Length: ${body.length}\r\n\r\n${body}`,
    );
  }

  async #send(request: string): Promise<LoadResponse> {
    const socket = this.#socket ?? (await this.#connect());
    this.#socket = socket;
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      socket.write(request);
    });
  }

  #connect(): Promise<Socket> {
    return new Promise((resolve, reject) => {
      const to = { host: this.#hostname, port: this.#port, noDelay: true };
      const socket = this.#tls === null ? connect(to) : connectTls({ ...to, ...this.#tls });
      let reason = new Error('the connection was closed');
      socket.setEncoding('latin1');
      socket.once(this.#tls === null ? 'connect' : 'secureConnect', () => resolve(socket));
      socket.on('data', (chunk: string) => {
        this.#received += chunk;
        this.#parse();
      });
      socket.on('error', (error) => {
        reason = error;
      });
      socket.on('close', () => {
        reject(reason);
        this.#socket = null;
        this.#received = '';
        const waiting = this.#waiting;
        this.#waiting = null;
        waiting?.reject(reason);
      });
    });
  }

  #parse(): void {
    const headEnd = this.#received.indexOf('\r\n\r\n');
    if (headEnd < 0) return;
    const length = Number(/\r\ncontent-length: *(\d+)/i.exec(this.#received)?.[1] ?? 0);
    const end = headEnd + 4 + length;
    if (this.#received.length < end) return;
    const response = {
      status: Number(this.#received.slice(9, 12)),
      body: this.#received.slice(headEnd + 4, end),
    };
    this.#received = this.#received.slice(end);
    const waiting = this.#waiting;
    this.#waiting = null;
    waiting?.resolve(response);
  }
}
