/** Everything that keeps a request from being served ends here and becomes one answer. */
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
 * `onError` is told any error but an `HttpProblem` in full. The client learns only whether the request can
 * have taken effect: one that `reads` cannot.
 */
export function answerTo(error: unknown, reads: boolean, onError: OnError): Answer {
  if (error instanceof HttpProblem) return error.answer;
  onError(error);
  if (reads) return problem('internal-error', 'internal error; nothing was changed');
  return problem('outcome-unknown', 'internal error; it is unknown whether the request took effect');
}

/** By its method alone, a request changes nothing. */
export function isRead(method: string | undefined): boolean {
  return method === 'GET' || method === 'HEAD' || method === 'OPTIONS';
}

export const OF_COUNTERS = /^\/counter(?:\/|s(?:\?|$))/;

/** What a request sent through a proxy begins with. */
const SCHEME_AND_HOST = /^https?:\/\/[^/?#]*/i;

/** The path and query. */
export function withoutHost(url: string): string {
  return url.startsWith('/') ? url : url.replace(SCHEME_AND_HOST, '');
}

/** A refused change of a counter also gets its `Counter-Outcome`. */
export function withOutcome({ method, headers, url = '' }: IncomingMessage, answer: Answer): Answer {
  return isRead(method) || !OF_COUNTERS.test(withoutHost(url)) ? answer : toChange(answer, hasKey(headers));
}

export function answerErrors(onError: OnError): Middleware {
  return async (ctx, next) => {
    try {
      await next();
    } catch (error) {
      respond(ctx, withOutcome(ctx.req, answerTo(error, isRead(ctx.method), onError)));
    }
  };
}

export function hasKey(headers: IncomingHttpHeaders): boolean {
  return headers['idempotency-key'] !== undefined || headers['x-idempotency-key'] !== undefined;
}

/** A client that went away in the middle is no error of ours. */
export function isDisconnect(error: unknown): boolean {
  if (!(error instanceof Error) || !('code' in error)) return false;
  return error.code === 'ECONNRESET' || error.code === 'EPIPE' || error.code === 'ERR_STREAM_PREMATURE_CLOSE';
}
