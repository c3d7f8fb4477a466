/** Converts any error thrown while handling a request into a response. */

import { ERRORS, type ErrorCode } from '../../base/error-codes.ts';
import { InvalidBounds } from '../../counter/policy/syntax.ts';
import { type FailureOutcome, withoutAssurance } from '../../service/api/outcome.ts';
import { type Headers, type HttpResponse, problem } from './response.ts';

interface ProblemOptions {
  readonly headers?: Headers;
  readonly members?: HttpResponse['json'];
  readonly cause?: unknown;
  /** Ends the message by assuring the client that there was no effect. */
  readonly saysUnchanged?: boolean;
  /** Another node may have accepted an earlier attempt of the same write. */
  readonly dependsOnNode?: boolean;
}

/** Rejects a request before it has changed anything. The message is sent to the client. */
export class HttpProblem extends Error {
  override readonly name = 'HttpProblem';
  readonly code: ErrorCode;
  readonly response: HttpResponse;
  readonly dependsOnNode: boolean;

  constructor(
    code: ErrorCode,
    detail: string,
    { headers, members, cause, saysUnchanged, dependsOnNode = false }: ProblemOptions = {},
  ) {
    super(detail, { cause });
    this.code = code;
    this.dependsOnNode = dependsOnNode;
    this.response = problem(
      code,
      saysUnchanged ? `${detail}; nothing was changed` : detail,
      headers,
      members,
    );
  }
}

/** Null if the error is unexpected. */
function problemOf(error: unknown): HttpProblem | null {
  if (error instanceof InvalidBounds) return invalid(error.message);
  return error instanceof HttpProblem ? error : null;
}

export type OnError = (error: unknown) => void;

/**
 * Passes unexpected errors to `onError`. The client learns only whether its request may have taken effect,
 * which is never the case if `reads` is true.
 */
export function responseTo(error: unknown, reads: boolean, onError: OnError): HttpResponse {
  const known = problemOf(error);
  if (known !== null) return reads ? forReader(known.response) : known.response;
  onError(error);
  if (reads) return problem('internal-error', 'internal error');
  return problem('outcome-unknown', 'internal error; it is unknown whether the request took effect');
}

/** Every response to a read goes through here. See `withoutAssurance`. */
export function forReader(response: HttpResponse): HttpResponse {
  if (response.status < 400) return response;
  const { text, json } = response;
  const detail = typeof json.detail === 'string' && { detail: withoutAssurance(json.detail) };
  return { ...response, text: withoutAssurance(text), json: { ...json, ...detail } };
}

/** The statuses of requests that were turned away for a reason that an earlier attempt may not have had. */
const NOT_TRIED = [401, 403, 408, 503];

/** Like `promisedOutcome`, for a write that ended with a thrown error instead of a result. */
export function outcomeOfError(error: unknown, isKeyed: boolean): FailureOutcome {
  const known = problemOf(error);
  if (known === null || known.dependsOnNode) return 'unknown';
  return isKeyed && NOT_TRIED.includes(ERRORS[known.code].status) ? 'unknown' : 'not-counted';
}

/** A client disconnecting mid-request is not a server error. */
export function isDisconnect(error: unknown): boolean {
  if (!(error instanceof Error) || !('code' in error)) return false;
  return error.code === 'ECONNRESET' || error.code === 'EPIPE' || error.code === 'ERR_STREAM_PREMATURE_CLOSE';
}

export function badRequest(detail: string, cause?: unknown): HttpProblem {
  return new HttpProblem('bad-request', detail, { cause });
}

/** Runs `parse` on a part of a body. An HttpProblem from it gets the prefix `where`, like `line 2`. */
export function within<T>(where: () => string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    const known = problemOf(error);
    if (known === null) throw error;
    throw rejection(known.code, `${where()}: ${known.message}`);
  }
}

/** If the request is a write, the message assures the client that there was no effect. */
export function rejection(code: ErrorCode, detail: string): HttpProblem {
  return new HttpProblem(code, detail, { saysUnchanged: true });
}

/** A `rejection` with status 400. */
export function invalid(detail: string): HttpProblem {
  return rejection('bad-request', detail);
}
