/** Requests and their replies, which look the same whether they traveled alone or in a batch. */
import { QuorateError } from './errors.ts';
import { isInteger } from './json.ts';

export interface Request {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** The path, including the query string. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | undefined;
  /** The idempotency key, without the encoding that it needs in a header. */
  readonly key?: string | undefined;
  /** `UUIDv7/NUMBER`, for a write without a key of the caller. */
  readonly sequence?: string | undefined;
}

/** In a batch, names are case-sensitive, so spell them as the reference does. */
export type ReplyHeaders = Pick<Headers, 'get'>;

export const NO_HEADERS: ReplyHeaders = { get: () => null };

export class Reply {
  /** 0 if no complete response was received. */
  readonly status: number;
  /** False if the request definitely never reached a node. */
  readonly isSent: boolean;
  readonly headers: ReplyHeaders;
  /** The fields of the JSON object in the body. Empty if the body is not a JSON object. */
  readonly json: Readonly<Record<string, unknown>>;
  /** Whether an earlier attempt of the same call may have been applied, so that a replay says nothing about other calls. */
  mayReplayOwnAttempt = false;
  /** Whether there is no response because TLS is misconfigured. */
  isTlsFailure = false;
  readonly #url: string;
  /** The body, or with status 0, what went wrong. */
  readonly #text: string;

  constructor(
    url: string,
    status: number,
    headers: ReplyHeaders,
    json: Reply['json'],
    text = '',
    isSent = true,
  ) {
    this.status = status;
    this.isSent = isSent;
    this.headers = headers;
    this.json = json;
    this.#url = url;
    this.#text = text;
  }

  /** The error code, if the request failed. */
  get code(): string {
    return this.status === 0 ? 'no-response' : codeOf(this.headers);
  }

  /** Describes the node and its response, for error messages. */
  get reason(): string {
    if (this.status === 0) return this.#text;
    const detail = String(this.json.detail ?? this.#text.slice(0, MAX_QUOTED_LENGTH)).trim();
    return `${this.#url} returned ${this.status}: ${detail}`;
  }
}

export function noReply(reason: string, isSent: boolean): Reply {
  return new Reply('', 0, NO_HEADERS, {}, reason, isSent);
}

/** How much of a response body an error message quotes. */
const MAX_QUOTED_LENGTH = 200;

/** The counter's plan is not in the node's policy file. Another node may have it. */
export const PLAN_UNKNOWN = 'plan-unknown';

/** A proxy can time out or cancel a request that it has forwarded, or strip the headers of a node's response. */
export const MAY_BE_FORWARDED = [408, 409, 499];

/** The error code of a response. One that doesn't come from a node, such as a proxy's error page, has none. */
export function codeOf(headers: ReplyHeaders): string {
  return headers.get('Quorate-Cause') ?? headers.get('Quorate-Error') ?? 'bad-response';
}

/** Whether a failed attempt explains a call's failure better than the earlier `code`. A dead node must not hide a missing plan. */
export function supersedes(reply: Reply, code: string): boolean {
  return code !== PLAN_UNKNOWN || reply.status !== 0;
}

/** Parses an integer in a successful response. */
export function integerIn(field: unknown, reply: Pick<Reply, 'reason'>): bigint {
  if (isInteger(field)) return BigInt(String(field));
  throw new QuorateError('bad-response', `expected a value, but ${reply.reason}`);
}

/** Milliseconds until the counter in a response expires; null if it has no TTL. */
export function ttlOf(headers: ReplyHeaders): number | null {
  const text = headers.get('Counter-TTL-Ms');
  return text === null ? null : Number(text);
}

/** Whether a read or a DELETE found no counter. */
export function isMissing(headers: ReplyHeaders): boolean {
  return headers.get('Counter-Exists') === 'false';
}

/** Whether an earlier attempt with the same key decided the outcome. */
export function isReplayed({ headers, json }: Pick<Reply, 'headers' | 'json'>): boolean {
  return json.replayed === true || headers.get('Idempotent-Replayed') === 'true';
}

const DUPLICATES = new WeakSet<object>();

/** Returns `result`, for which {@link isDuplicate} then tells where `reply` came from. */
export function markIfDuplicate<Result extends object>(result: Result, reply: Reply): Result {
  if (isReplayed(reply) && !reply.mayReplayOwnAttempt) DUPLICATES.add(result);
  return result;
}

/** Whether another call had certainly made this change to credits or a plan. A reply is also replayed after the call's own retry. */
export function isDuplicate(result: object): boolean {
  return DUPLICATES.has(result);
}

/** Whether the value comes from a node without a majority. */
export function isStale(headers: ReplyHeaders): boolean {
  return headers.get('Counter-Stale') !== null;
}

/** Milliseconds to wait if the node is overloaded, and otherwise null. */
export function overloadOf(headers: ReplyHeaders): number | null {
  return headers.get('Quorate-Overloaded') === null
    ? null
    : 1_000 * (Number(headers.get('Retry-After')) || 1);
}

/** Whether only the request's counter is overloaded, which can happen on an idle node. */
export function isHotCounter(headers: ReplyHeaders): boolean {
  return headers.get('Counter-Overloaded') !== null;
}

/** Whether every other node would respond the same way, so that a retry is pointless. */
export function isFinal(status: number): boolean {
  return status >= 300 && status < 500 && status !== 408;
}

export function parseObject(text: string): Reply['json'] {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Reply['json']) : {};
  } catch {
    return {};
  }
}
