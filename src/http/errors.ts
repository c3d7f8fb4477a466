/** Converts any error thrown while handling a request into a response. */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Middleware } from 'koa';
import type { ErrorCode } from '../error-codes.ts';
import { type Answer, type Headers, problem, respond, toChange } from './answer.ts';

/** Rejects a request before it has changed anything. The message is sent to the client. */
export class HttpProblem extends Error {
  override readonly name = 'HttpProblem';
  readonly code: ErrorCode;
  readonly answer: Answer;

  constructor(
    code: ErrorCode,
    detail: string,
    { headers, members, cause }: { headers?: Headers; members?: Answer['json']; cause?: unknown } = {},
  ) {
    super(detail, { cause });
    this.code = code;
    this.answer = problem(code, detail, headers, members);
  }
}

export type OnError = (error: unknown) => void;

/**
 * Passes unexpected errors to `onError`. The client learns only whether its request may have taken effect,
 * which is never the case if `reads` is true.
 */
export function answerTo(error: unknown, reads: boolean, onError: OnError): Answer {
  if (error instanceof HttpProblem) return error.answer;
  onError(error);
  if (reads) return problem('internal-error', 'internal error; nothing was changed');
  return problem('outcome-unknown', 'internal error; it is unknown whether the request took effect');
}

/** Whether the method is safe, meaning read-only. */
export function isRead(method: string | undefined): boolean {
  return method === 'GET' || method === 'HEAD' || method === 'OPTIONS';
}

export const COUNTER_PATHS = /^\/counter(?:\/|s(?:[/?]|$))/;

/** A hold's ID acts as an idempotency key. */
const HOLD_PATHS = /^\/counter(?:\/[^/?]+\/holds\/|s\?(?:.*&)?hold=)/;

/** The prefix of an absolute-form request target, as sent to proxies. */
const SCHEME_AND_HOST = /^https?:\/\/[^/?#]*/i;

/** The path and query. */
export function withoutHost(url: string): string {
  return url.startsWith('/') ? url : url.replace(SCHEME_AND_HOST, '');
}

export const GATEWAY_PREFIX = '/gateway/';

/** Whether the request is for the forward-auth endpoint, which writes regardless of the method. */
export function isGatewayCheck(url: string): boolean {
  return withoutHost(url).startsWith(GATEWAY_PREFIX);
}

/** Adds `Counter-Outcome` to the error response if the request was a write to a counter. */
export function withOutcome(
  { method, headers, url = '' }: IncomingMessage,
  answer: Answer,
  isKeyed = false,
): Answer {
  const target = withoutHost(url);
  if (isRead(method) || !COUNTER_PATHS.test(target)) return answer;
  return toChange(answer, isKeyed || hasKey(headers) || HOLD_PATHS.test(target));
}

export function answerErrors(onError: OnError): Middleware {
  return async (ctx, next) => {
    try {
      await next();
    } catch (error) {
      const reads = isRead(ctx.method) && !isGatewayCheck(ctx.url);
      respond(ctx, withOutcome(ctx.req, answerTo(error, reads, onError), ctx.state.isKeyed));
    }
  };
}

export function hasKey(headers: IncomingHttpHeaders): boolean {
  return headers['idempotency-key'] !== undefined || headers['x-idempotency-key'] !== undefined;
}

/** A client disconnecting mid-request is not a server error. */
export function isDisconnect(error: unknown): boolean {
  if (!(error instanceof Error) || !('code' in error)) return false;
  return error.code === 'ECONNRESET' || error.code === 'EPIPE' || error.code === 'ERR_STREAM_PREMATURE_CLOSE';
}

export function badRequest(detail: string, cause?: unknown): HttpProblem {
  return new HttpProblem('bad-request', detail, { cause });
}

const UNCHANGED = '; nothing was changed';

/** Runs `parse` on a part of a body. An HttpProblem from it gets the prefix `where`, like `line 2`. */
export function within<T>(where: () => string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof HttpProblem)) throw error;
    const { code, message } = error;
    throw new HttpProblem(code, `${where()}: ${message}${message.endsWith(UNCHANGED) ? '' : UNCHANGED}`);
  }
}

/** For requests that may be writes. The message assures the client that there was no effect. */
export function rejection(code: ErrorCode, detail: string): HttpProblem {
  return new HttpProblem(code, `${detail}${UNCHANGED}`);
}
