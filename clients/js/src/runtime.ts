/** The differences between the `fetch` of Node.js, Deno, Bun and browsers that decide whether a write may have been applied. */
import type { Timer } from './clock.ts';

const { Bun, Deno, EdgeRuntime, navigator, process } = globalThis as {
  readonly process?: { getBuiltinModule?(name: string): unknown };
  readonly Bun?: { readonly version: string };
  readonly Deno?: { unrefTimer?(id: number): void };
  /** Set by Next.js and Vercel, where the functions of `process` exist, but throw. */
  readonly EdgeRuntime?: unknown;
  readonly navigator?: { readonly userAgent?: string };
};

/** Other runtimes imitate the modules of Node.js, often on top of their `fetch`. */
const IS_NODE = (Bun ?? Deno ?? EdgeRuntime) === undefined && /^Node\.js/.test(navigator?.userAgent ?? '');

/** A module of Node.js, without an import that bundlers would try to resolve. Null elsewhere. */
export function builtInModule<T>(name: string): T | null {
  return IS_NODE ? ((process?.getBuiltinModule?.(name) as T | undefined) ?? null) : null;
}

/** Lets the process exit before this timer fires. */
export function unref(timer: Timer): void {
  if (typeof timer === 'number') Deno?.unrefTimer?.(timer);
  else timer.unref?.();
}

/** A browser resends a request if a reused connection breaks, and a page can't turn that off. Only a key makes it harmless. */
export const NEEDS_KEYS = navigator?.userAgent?.startsWith('Mozilla/') === true;

/**
 * The `fetch` options that keep Deno and Bun from resending a write if a reused connection breaks. They would report only the
 * second attempt, even as a refused connection. They can't replay a stream, so that is how the body travels.
 */
export function withoutResending(body = ''): object {
  if (Bun === undefined && Deno === undefined) return {};
  // Before 1.4, Bun retries even with a stream, so each write needs a new connection.
  if (/^1\.[0-3]\./.test(Bun?.version ?? '')) return { keepalive: false };
  const stream = new ReadableStream({
    start(controller) {
      if (body !== '') controller.enqueue(new TextEncoder().encode(body));
    },
    // Bun would replay a stream that is empty and already closed.
    pull: (controller) => controller.close(),
  });
  return { body: stream, duplex: 'half' };
}

/**
 * Once a response's `body` has been read, Deno sends it without its length, and Bun before 1.5 sends a text as
 * `application/octet-stream`. So look at that of a copy.
 */
export function hasBody(response: Response): boolean {
  const isFragile = Deno !== undefined || /^1\.[0-4]\./.test(Bun?.version ?? '');
  if (!isFragile || response.bodyUsed) return response.body !== null;
  const { body } = response.clone();
  // The copy would otherwise buffer all of a stream.
  body?.cancel().catch(() => {});
  return body !== null;
}

const BAD_CERTIFICATE =
  /^CERT_|^[A-Z_]*SELF_SIGNED_CERT|^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|^ERR_TLS_CERT_ALTNAME/;

/** The codes or messages of errors for a rejected certificate, or for a peer that doesn't speak the same TLS. */
const TLS_FAILURES = [
  BAD_CERTIFICATE,
  /^(?:EPROTO|INVALID_CA|INVALID_PURPOSE)$|^ERR_SSL_(?!UNEXPECTED_EOF)/,
  // Deno
  /^error sending request for url \(\S+\): client error \(Connect\): (?:invalid peer certificate|received corrupt message)/,
];

/** Whether an error of `fetch` or node:http shows that TLS is misconfigured. A browser's errors never do. */
export function isTlsFailure(error: unknown): boolean {
  return TLS_FAILURES.some((pattern) => pattern.test(causeOf(error)));
}

/** The codes or messages of errors that occur before a connection is established. */
const NOT_CONNECTED = [
  // Node.js and Bun
  /^(?:ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|bad port)$/,
  BAD_CERTIFICATE,
  // Bun before 1.5
  /^(?:ConnectionRefused|FailedToOpenSocket)$/,
  // Deno has no codes. Its messages quote the URL, so these must not match a counter's name.
  /^error sending request for url \(\S+\): client error \(Connect\)/,
  /^Fetch failed: Requests to port [0-9]+ are blocked|^Requires net access to /,
];

/** Errors are matched by their fields, because in Jest's sandbox, those of `fetch` aren't instances of `Error`. */
interface Failure {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly syscall?: string;
  readonly cause?: Failure;
  readonly errors?: readonly Failure[];
}

/** Whether an error of `fetch` or node:http proves that the request never left. A browser's errors never do. */
export function isBeforeSending(error: unknown): boolean {
  if (NOT_CONNECTED.some((pattern) => pattern.test(causeOf(error)))) return true;
  // Check the syscall, because EHOSTUNREACH can also occur on an open connection. A host with several addresses has one
  // error per address.
  const cause = unwrap(error);
  return (cause.errors?.at(-1) ?? cause).syscall === 'connect';
}

/** The code of such an error, or else its message. */
export function causeOf(error: unknown): string {
  const { code, message } = unwrap(error);
  return String(code ?? message);
}

function unwrap(error: unknown): Failure {
  const failure: Failure = Object(error);
  return failure.cause ?? failure;
}
