import type { IncomingMessage } from 'node:http';
import type { Context } from 'koa';
import type { Clock } from '../../../base/clock.ts';
import { REQUEST_TIMEOUT_MS } from '../../../base/limits.ts';
import { decodeText, ENCODING_ADVICE } from '../../../base/runtime/text.ts';
import { badRequest, HttpProblem, invalid } from '../errors.ts';

/** Reads a request's raw body, regardless of its Content-Type. */
export async function readBody(ctx: Context, maxBytes: number, clock: Clock): Promise<Buffer> {
  const { headers, httpVersion } = ctx.req;
  const encoding = headers['content-encoding'];
  if (encoding !== undefined && encoding.toLowerCase() !== 'identity') {
    throw new HttpProblem(
      'unsupported-encoding',
      'compressed bodies are not supported; send it without Content-Encoding',
    );
  }
  if (Number(headers['content-length'] ?? 0) > maxBytes) throw tooLarge(maxBytes);
  // Send 100 Continue only after the checks, so that the client doesn't upload a body that would be rejected.
  if (headers.expect !== undefined && httpVersion === '1.1') ctx.res.writeContinue();
  return collect(ctx.req, maxBytes, clock);
}

/** Throws an HttpProblem that includes `expected` if `body` is not UTF-8. */
export function textOf(body: Buffer, expected: string): string {
  const text = decodeText(body);
  if (text !== null) return text;
  throw invalid(`the body is not UTF-8; ${expected}. ${ENCODING_ADVICE}`);
}

/** Chunks of a body are merged in groups, because each takes over 100 bytes of memory even if it holds only one. */
const CHUNKS_PER_GROUP = 256;

function collect(request: IncomingMessage, maxBytes: number, clock: Clock): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    let count = 0;
    const fail = (problem: HttpProblem) => {
      clock.clear(timer);
      request.off('data', take);
      chunks.length = 0;
      reject(problem);
    };
    const timer = clock.setTimeout(() => {
      fail(
        new HttpProblem(
          'request-timeout',
          `the body did not arrive within ${REQUEST_TIMEOUT_MS / 1_000} seconds`,
        ),
      );
    }, REQUEST_TIMEOUT_MS);
    const take = (chunk: Buffer) => {
      size += chunk.length;
      count += 1;
      chunks.push(chunk);
      if (size > maxBytes) fail(tooLarge(maxBytes));
      else if (count % CHUNKS_PER_GROUP === 0) chunks.push(Buffer.concat(chunks.splice(-CHUNKS_PER_GROUP)));
    };
    request.on('data', take);
    request.once('end', () => {
      clock.clear(timer);
      const [only] = chunks;
      resolve(only !== undefined && chunks.length === 1 ? only : Buffer.concat(chunks));
      // The listeners live as long as the request, and would keep a second copy of the body.
      chunks.length = 0;
    });
    // Also fires if the client disconnects before the body is complete.
    request.once('error', (cause) => fail(badRequest('the body was truncated', cause)));
  });
}

export function tooLarge(maxBytes: number): HttpProblem {
  return new HttpProblem('body-too-large', `the body may have at most ${maxBytes} bytes`);
}
