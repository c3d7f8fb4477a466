import { SEE_RECOVERY } from '../api/reasons.ts';

/** The problem types of this API. The texts are for the developer of a client, who follows the `type` of an answer. */
export const PROBLEMS = {
  'token-needed':
    'This node serves only clients that show a token it knows: "Authorization: Bearer TOKEN". The administrator of the ' +
    'cluster makes one with `quorate tokens add`. It may be missing, mistyped or removed. Nothing was changed.',
  'not-allowed':
    'The token has no right to this. Nothing was changed. The administrator of the cluster gives rights: to read or to ' +
    'change the counters whose names have a given beginning, or to everything. A browser that sends a name and a password ' +
    'can only read.',
  'cross-origin':
    'A web page from another origin tried to change something. Nothing was changed. To let a page use counters, start the ' +
    'nodes with its origin in --allow-origins. No page from another origin may use the other routes.',
  'host-not-allowed':
    'A browser reached the node over plain HTTP under a host name that the node does not know, as in a DNS rebinding ' +
    'attack. Nothing was changed. If the name is yours, add it to --allow-hosts, or use the IP address or HTTPS.',
  'out-of-bounds':
    'The result would have been above max or below min. Nothing was changed. The answer has the present value ' +
    'and the bounds. Send a smaller amount, or add "saturate" to take what the bound leaves room for.',
  'too-many-windows':
    'The counter has no room for a limit with another time. Nothing was changed. Send the same times in all requests to a ' +
    'counter, or wait until a window ends.',
  'value-too-large':
    'Plain increments have made the counter too large for bounds and keys. Nothing was changed. Add without them, or reset ' +
    'the counter.',
  'bad-request':
    'The request is malformed. Nothing was changed. The "detail" of the answer says what was expected.',
  unavailable:
    'The node cannot make the change now, for example without a majority. This request changed nothing. Send it again, to ' +
    `any node. If it has an Idempotency-Key, keep that. Operators: ${SEE_RECOVERY}.`,
  'outcome-unknown':
    'The change counts once or not at all, perhaps later. If the request has an Idempotency-Key, send it again to learn ' +
    'the outcome. Without a key, a repeat can count twice.',
  'key-ahead':
    'The Idempotency-Key was made more than ten seconds ahead of the clock of the node. This request changed nothing. Make a ' +
    'new key with the "time" of the answer, and set the clock of the client.',
  'key-reused':
    'The Idempotency-Key belongs to an earlier request with another amount or other bounds. Nothing was changed ' +
    'by this request. Send it again with a new key.',
  'key-superseded':
    'A higher number of the same Idempotency-Key was used before. The node keeps only the answer to the highest ' +
    'number, so it cannot tell whether this request was counted. Use a higher number only after the answer to the ' +
    'number before it. Go on with a new key.',
  'key-too-old':
    'The Idempotency-Key is older than the keys that this counter remembers. The node cannot tell whether this ' +
    'request was counted. If it is the first attempt, the clock of the client is slow: make a new key with the ' +
    '"time" of the answer. If it is a repeat, read the counter before you count again.',
  'too-many-keys':
    'This counter remembers each Idempotency-Key for ten seconds, and has no room for another one now. Send the request ' +
    'again with its key: it counts at most once. To need fewer keys, use one for many requests and count its number up, ' +
    'or add up amounts before you send them.',
  'epoch-required':
    'The new list keeps less than a majority of the current nodes, which is usually a mistake. Nothing was changed. To ' +
    'confirm the change, send it again with the current "epoch" from GET /config.',
} as const;

export type ProblemName = keyof typeof PROBLEMS;

/** The `type` of a problem (RFC 9457), which is also the path of its text. */
export function typeOf(name: ProblemName): string {
  return `/problems/${name}`;
}

/** The problem type of a spent quota (draft-ietf-httpapi-ratelimit-headers-12, section 8). */
export const QUOTA_EXCEEDED = 'https://iana.org/assignments/http-problem-types#quota-exceeded';
