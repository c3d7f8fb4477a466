/**
 * Parses the headers Idempotency-Key (draft-ietf-httpapi-idempotency-key-header-08) and Idempotency-TTL, and builds replays
 * and key errors.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Middleware } from 'koa';
import { type KeyName, parseKey } from '../api/keys.ts';
import { quote } from '../api/quote.ts';
import type { KeyError } from '../counter/keys.ts';
import type { ErrorCode } from '../error-codes.ts';
import { MAX_KEY_BYTES, MIN_RETENTION_MS } from '../limits.ts';
import { type Answer, type Headers, type Here, problem } from './answer.ts';
import { HttpProblem, hasKey, isRead } from './errors.ts';
import { invalid, millisecondsIn, spanOf } from './parameters.ts';

/** A structured field string (RFC 9651, section 3.3.3). */
const QUOTED = /^"((?:[ !#-[\]-~]|\\["\\])*)"$/;

/** The key of a write, or null if it has none. */
export function keyOf(headers: IncomingHttpHeaders, here: Here): KeyName | null {
  const text = keyTextOf(headers);
  if (text === null) {
    if (headers['idempotency-ttl'] === undefined) return null;
    throw invalid('Idempotency-TTL requires an Idempotency-Key');
  }
  const now = here.keyTime;
  const found = parseKey(text, retentionOf(headers, here), now);
  if (typeof found !== 'string') return found;
  const time = new Date(now).toISOString();
  const detail = `the Idempotency-Key's timestamp is ahead of this node's clock (${time}): check the client's clock`;
  throw new HttpProblem('key-ahead', `${detail}; this request changed nothing`, {
    headers: UNKNOWN,
    members: { time },
  });
}

/** The unquoted Idempotency-Key, which has 1 to MAX_KEY_BYTES characters, one per byte. Null if there is none. */
export function keyTextOf(headers: IncomingHttpHeaders): string | null {
  const standard = headers['idempotency-key'];
  const legacy = headers['x-idempotency-key'];
  if (standard === undefined && legacy === undefined) return null;
  const text = unquoted(String(standard ?? legacy));
  if (legacy !== undefined && unquoted(String(legacy)) !== text)
    throw invalid('Idempotency-Key and X-Idempotency-Key must not differ');
  if (text.length === 0 || text.length > MAX_KEY_BYTES)
    throw invalid(`an Idempotency-Key must have 1 to ${MAX_KEY_BYTES} bytes; this one has ${text.length}`);
  return text;
}

function unquoted(field: string): string {
  const text = withoutTrailingSpace(field);
  const quoted = text.startsWith('"') ? QUOTED.exec(text)?.[1] : undefined;
  return quoted === undefined ? text : quoted.replace(/\\(.)/g, '$1');
}

/** The fast parser keeps it. `trimEnd` would also remove the byte 0xA0, in which a UTF-8 character can end. */
function withoutTrailingSpace(field: string): string {
  let end = field.length;
  while (field[end - 1] === ' ' || field[end - 1] === '\t') end -= 1;
  return field.slice(0, end);
}

/** For how many milliseconds a key or a hold is remembered: the request's Idempotency-TTL, up to the node's retention. */
export function retentionOf(headers: IncomingHttpHeaders, { keyRetention }: Here): number {
  const field = headers['idempotency-ttl'];
  if (field === undefined) return keyRetention;
  const text = withoutTrailingSpace(String(field));
  const retention = millisecondsIn(text);
  if (retention >= MIN_RETENTION_MS) return Math.min(retention, keyRetention);
  throw invalid(
    `Idempotency-TTL must be a duration of at least ${spanOf(MIN_RETENTION_MS)}, like 10m or 1h; got ${quote(text)}`,
  );
}

/** node:http joins repeated headers with a comma, which would make two keys look like a third. */
export const rejectRepeatedKeys: Middleware = ({ req }, next) => {
  if (isRead(req.method) || !hasKey(req.headers)) return next();
  for (const name of ['Idempotency-Key', 'X-Idempotency-Key']) {
    const { length } = req.headersDistinct[name.toLowerCase()] ?? [];
    if (length > 1) throw invalid(`${name} may be given only once; got ${length}`);
  }
  return next();
};

const UNKNOWN: Headers = { 'Counter-Outcome': 'unknown' };
const NOT_KNOWN = 'it is unknown whether this request was applied';

const problems: Readonly<Record<KeyError, readonly [ErrorCode, string, Headers]>> = {
  reused: [
    'key-reused',
    'this Idempotency-Key was already used for a different request, which may have been applied; this request changed nothing',
    UNKNOWN,
  ],
  superseded: [
    'key-superseded',
    `this Idempotency-Key was superseded by a higher sequence number: ${NOT_KNOWN}`,
    UNKNOWN,
  ],
  'too old': ['key-too-old', `this Idempotency-Key is too old: ${NOT_KNOWN}. Use a new one`, UNKNOWN],
  'too many keys': [
    'too-many-keys',
    'the cluster stores as many idempotency keys and holds as --max-keys allows; this request changed nothing',
    { ...UNKNOWN, 'Retry-After': '1' },
  ],
};

/** `now` is Unix time in milliseconds. */
export function keyProblem(error: KeyError, now: number): Answer {
  const [code, reason, headers] = problems[error];
  const time = new Date(now).toISOString();
  return problem(code, error === 'too old' ? `${reason}; the cluster time is ${time}` : reason, headers, {
    time,
  });
}

/** Marks the response to a request that an earlier attempt has decided, with the same header as Stripe. */
export function replayed(answer: Answer): Answer {
  const headers = { ...answer.headers, 'Idempotent-Replayed': 'true' };
  return { ...answer, headers, json: { ...answer.json, replayed: true } };
}

/** Rewords a stored rejection that the retry's own bounds and limits don't explain. */
export function rejectedEarlier(answer: Answer, key = 'Idempotency-Key'): Answer {
  const detail = `an earlier attempt with this ${key} was rejected, so use a new one; nothing was changed`;
  return { ...answer, text: `${detail}\n`, json: { ...answer.json, detail } };
}
