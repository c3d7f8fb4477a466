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

/** Sends a request to one node, and returns a function that aborts it. It never follows a redirect or resends a write. */
export type Transport = (request: Request, receiver: Receiver) => () => void;

/** `base` is the node's URL, without a trailing slash. `given` is the user's `fetch`. */
export function transportTo(base: string, given: typeof fetch | undefined): Transport {
  const http = given === undefined ? builtInModule<Http>(base.startsWith('https:') ? 'https' : 'http') : null;
  if (http !== null) return overHttp(http, base);
  return (request, receiver) => {
    const controller = new AbortController();
    fetchFrom(base, given, request, controller.signal)
      .then((response) => read(response, receiver))
      .catch((error) => receiver.fail(error));
    return () => controller.abort();
  };
}

export async function fetchFrom(
  base: string,
  given: typeof fetch | undefined,
  { method, path, headers, body }: Request,
  signal: AbortSignal,
): Promise<Response> {
  const once = method === 'GET' ? {} : withoutResending(body);
  // A redirect would turn a POST into a GET, whose response looks like that of a successful write.
  const init = { method, headers, ...(body && { body }), ...once, redirect: 'manual', signal } as const;
  return (given ?? fetch)(`${base}${path}`, init);
}

async function read(response: Response, receiver: Receiver): Promise<void> {
  if (receiver.head(response.status, response.headers) && response.body) {
    const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
    for (let next = await reader.read(); !next.done; next = await reader.read())
      receiver.text(decoder.decode(next.value, { stream: true }));
  } else receiver.text(await response.text());
  receiver.end();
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

interface Incoming {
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
  return ({ method, path, headers, body }, receiver) => {
    const fail = (error: unknown) => receiver.fail(error);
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
      receiver.head(response.statusCode, { get: (name) => fields[name.toLowerCase()] ?? null });
      response.setEncoding('utf8');
      response.on('data', (piece) => receiver.text(piece));
      response.on('end', () => receiver.end());
      response.on('error', fail);
    });
    outgoing.on('error', fail);
    // Given a string, node:http would encode the headers along with it, which changes a non-ASCII key.
    outgoing.end(body ? encoder.encode(body) : undefined);
    return () => outgoing.destroy();
  };
}
