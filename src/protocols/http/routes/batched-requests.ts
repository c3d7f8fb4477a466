/** Serves many independent requests in one. Each goes through its own route, exactly as if it had been sent alone. */

import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Context } from 'koa';
import type { Clock, Timer } from '../../../base/clock.ts';
import { MAX_BATCHED_REQUESTS, MAX_BATCHED_REQUESTS_BODY } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { invalid } from '../errors.ts';
import { expecting, objectOf, parseObject, writeFormat } from '../json.ts';
import { BATCH_DOCS } from '../openapi/batched-requests.ts';
import type { HttpResponse } from '../response.ts';
import type { BatchedRequest, Call, Route } from '../route.ts';
import { routingHeaders } from '../routing-headers.ts';
import { textOf } from '../wire/body.ts';
import { hasKey } from './keys.ts';

/** How long a completed response in a batch waits for the others, so that they can share a write. */
const BATCH_FLUSH_MS = 10;

export const batchedRequestsRoute: Route = {
  method: 'POST',
  path: '/counters/batch',
  summary: 'Send many requests at once',
  permission: 'add',
  scope: 'handler',
  form: 'json',
  maxBody: () => MAX_BATCHED_REQUESTS_BODY,
  docs: BATCH_DOCS,
  // Its requests pass the gate one by one, because some may be commits.
  cost: null,
  handle: serveAll,
};

const REQUEST_EXAMPLE = '{"method": "POST", "path": "/counter/apples", "body": "5", "key": "order-7"}';
const EXAMPLE = `{"requests": [${REQUEST_EXAMPLE}]}`;
const FORMAT = writeFormat(EXAMPLE, MAX_BATCHED_REQUESTS);
const FIELDS = ['method', 'path', 'body', 'key', 'sequence', 'retention'];

function serveAll(call: Call, { req, res }: Context, bytes: Buffer): null {
  if (hasKey(req.headers) || req.headers['idempotency-ttl'] !== undefined)
    throw invalid('a batch takes no Idempotency headers; give each request a key or a sequence of its own');
  const { requests, ...others } = parseObject('the body', textOf(bytes, expecting(EXAMPLE)), FORMAT);
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw invalid(`unknown field ${quote(unknown)}; expected requests`);
  if (!Array.isArray(requests) || requests.length === 0 || requests.length > MAX_BATCHED_REQUESTS)
    throw invalid(`requests must be a list of 1 to ${MAX_BATCHED_REQUESTS} requests, like ${EXAMPLE}`);
  for (const header of Object.entries(routingHeaders(call.app.service))) res.setHeader(...header);
  const lines = new Lines(res, requests.length, call.app.service.clock);
  for (const [index, request] of requests.entries())
    call.app.serveBatched(
      call.client,
      () => requestOf(request),
      (response) => lines.add(index, response),
      req.socket,
    );
  return null;
}

function requestOf(json: unknown): BatchedRequest {
  const fields = objectOf('a request', json, REQUEST_EXAMPLE);
  for (const name in fields) {
    if (!FIELDS.includes(name)) throw invalid(`unknown field ${quote(name)}; expected ${FIELDS.join(', ')}`);
    const value = fields[name];
    if (typeof value !== 'string' || !value.isWellFormed()) throw invalid(`${name} must be a string`);
  }
  const { method, path, body = '', key, sequence, retention } = fields as Partial<Record<string, string>>;
  if (method === undefined || path === undefined) throw invalid('a request needs a method and a path');
  const headers: IncomingHttpHeaders = {};
  if (key !== undefined) headers['idempotency-key'] = keyFieldOf(key);
  if (sequence !== undefined) headers['idempotency-sequence'] = sequence;
  if (retention !== undefined) headers['idempotency-ttl'] = retention;
  return { method, url: bytesOf(path), headers, body: bytesOf(body) };
}

const ASCII = /^[ -~]*$/;

/** UTF-8 with one character per byte, which is how a request arrives from a socket. */
function bytesOf(text: string): string {
  return ASCII.test(text) ? text : Buffer.from(text).toString('latin1');
}

/** The Idempotency-Key header that means `key`. A key that no header can carry is rejected, so that any retry can go alone. */
function keyFieldOf(key: string): string {
  if (ASCII.test(key)) return key.startsWith('"') || key.endsWith(' ') ? JSON.stringify(key) : key;
  const field = bytesOf(key);
  if (!/^ | $|[^ -~\x80-\xff]/.test(field)) return field;
  throw invalid('a key cannot have control characters, and only an ASCII key can start or end with a space');
}

/** nginx would otherwise hold back the lines until the last one. */
const HEADERS = {
  'Content-Type': 'application/x-ndjson',
  'Cache-Control': 'no-store',
  'X-Accel-Buffering': 'no',
};

/** Sends the responses in the order in which they complete. Most batches complete at once, and take a single write. */
class Lines {
  readonly #outgoing: ServerResponse;
  readonly #clock: Clock;
  #missing: number;
  #text = '';
  #timer: Timer | undefined;

  constructor(outgoing: ServerResponse, count: number, clock: Clock) {
    this.#clock = clock;
    this.#outgoing = outgoing;
    this.#missing = count;
  }

  add(index: number, { status, outcome, headers, json, closes }: HttpResponse): void {
    this.#text += `${JSON.stringify({ index, status, outcome, headers, body: json })}\n`;
    if (closes) this.#outgoing.shouldKeepAlive = false;
    this.#missing -= 1;
    if (this.#missing === 0) this.#flush();
    else this.#timer ??= this.#clock.setTimeout(() => this.#flush(), BATCH_FLUSH_MS);
  }

  #flush(): void {
    const [outgoing, text] = [this.#outgoing, this.#text];
    this.#clock.clear(this.#timer);
    this.#timer = undefined;
    this.#text = '';
    if (outgoing.destroyed || !outgoing.req.socket.writable) return;
    if (!outgoing.headersSent) outgoing.writeHead(200, HEADERS);
    if (this.#missing === 0) outgoing.end(text);
    else outgoing.write(text);
  }
}
