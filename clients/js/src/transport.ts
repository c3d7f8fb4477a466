/** Sends one HTTP request: with node:http on Node.js, where `fetch` takes four times the CPU, and with `fetch` elsewhere. */
import type { ReplyHeaders, Request } from './reply.ts';
import { builtInModule, withoutResending } from './runtime.ts';

/** Gets the head and the text of a response, and then `end`. `fail` can come at any time, even repeatedly. */
export interface Receiver {
  /** Returns whether it needs each piece of the text as soon as it arrives. */
  head(status: number, headers: ReplyHeaders): boolean;
  text(piece: string): void;
  end(): void;
  fail(error: unknown): void;
}

/** A response whose body is read only as fast as it is consumed. */
export interface Streamed {
  readonly status: number;
  readonly headers: ReplyHeaders;
  readonly pieces: AsyncIterable<string>;
}

/** The way to one node. It never follows a redirect or resends a write. */
export interface Transport {
  /** Returns a function that aborts the request. */
  send(request: Request, receiver: Receiver): () => void;
  /** For a response that may be long or endless. Abort `signal` to release its connection. */
  open(request: Request, signal: AbortSignal): Promise<Streamed>;
}

/** `base` is the node's URL, without a trailing slash. `given` is the user's `fetch`. */
export function transportTo(base: string, given: typeof fetch | undefined): Transport {
  const http = given === undefined ? builtInModule<Http>(base.startsWith('https:') ? 'https' : 'http') : null;
  return http === null ? overFetch(given, base) : overHttp(http, base);
}

export async function textOf({ pieces }: Streamed): Promise<string> {
  let text = '';
  for await (const piece of pieces) text += piece;
  return text;
}

function overFetch(given: typeof fetch | undefined, base: string): Transport {
  const start = async ({ method, path, headers, body }: Request, signal: AbortSignal) => {
    const once = method === 'GET' ? {} : withoutResending(body);
    // A redirect would turn a POST into a GET, whose response looks like that of a successful write.
    const init = { method, headers, ...(body && { body }), ...once, redirect: 'manual', signal } as const;
    return (given ?? fetch)(`${base}${path}`, init);
  };
  return {
    send(request, receiver) {
      const controller = new AbortController();
      start(request, controller.signal)
        .then((response) => read(response, receiver))
        .catch((error) => receiver.fail(error));
      return () => controller.abort();
    },
    async open(request, signal) {
      const response = await start(request, signal);
      return { status: response.status, headers: response.headers, pieces: piecesOf(response) };
    },
  };
}

async function read(response: Response, receiver: Receiver): Promise<void> {
  if (receiver.head(response.status, response.headers))
    for await (const piece of piecesOf(response)) receiver.text(piece);
  else receiver.text(await response.text());
  receiver.end();
}

/** Not every runtime can iterate over a `ReadableStream`. */
async function* piecesOf(response: Response): AsyncGenerator<string> {
  if (!response.body) return yield await response.text();
  const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
  for (let next = await reader.read(); !next.done; next = await reader.read())
    yield decoder.decode(next.value, { stream: true });
}

/** The parts of node:http that the client uses. It is compiled without the types of Node.js. */
interface Http {
  request(options: object, respond: (response: Incoming) => void): Outgoing;
}

interface Outgoing {
  on(event: 'error', listener: (error: unknown) => void): void;
  end(body?: Uint8Array): void;
  destroy(): void;
}

interface Incoming extends AsyncIterable<string> {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  setEncoding(encoding: 'utf8'): void;
  on(event: 'data' | 'end' | 'error', listener: (value: string) => void): void;
}

const encoder = new TextEncoder();

/** The global agent keeps connections alive without keeping the process alive, and has the process's proxy and TLS settings. */
function overHttp(http: Http, base: string): Transport {
  const { hostname, port, pathname } = new URL(base);
  const host = hostname.replace(/^\[|\]$/g, '');
  const prefix = pathname === '/' ? '' : pathname;
  const start = (
    { method, path, headers, body }: Request,
    respond: (response: Incoming, headers: ReplyHeaders) => void,
    fail: (error: unknown) => void,
  ) => {
    // Some firewalls turn away a request without a User-Agent.
    const options = {
      host,
      port,
      method,
      path: prefix + path,
      headers: { 'User-Agent': 'node', ...headers },
    };
    const outgoing = http.request(options, (response) => {
      const fields = response.headers;
      response.setEncoding('utf8');
      response.on('error', fail);
      respond(response, { get: (name) => fields[name.toLowerCase()] ?? null });
    });
    outgoing.on('error', fail);
    // Given a string, node:http would encode the headers along with it, which changes a non-ASCII key.
    outgoing.end(body ? encoder.encode(body) : undefined);
    return () => outgoing.destroy();
  };
  return {
    send(request, receiver) {
      const respond = (response: Incoming, headers: ReplyHeaders) => {
        receiver.head(response.statusCode, headers);
        response.on('data', (piece) => receiver.text(piece));
        response.on('end', () => receiver.end());
      };
      return start(request, respond, (error) => receiver.fail(error));
    },
    open: (request, signal) =>
      new Promise((resolve, reject) => {
        signal.throwIfAborted();
        const respond = (pieces: Incoming, headers: ReplyHeaders) =>
          resolve({ status: pieces.statusCode, headers, pieces });
        signal.addEventListener('abort', start(request, respond, reject));
      }),
  };
}
