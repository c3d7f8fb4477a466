/** Error responses for requests that could not be parsed, which are written directly to the socket. */

import type { Socket } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import { MAX_HEADER_BYTES, MAX_URL_BYTES } from '../../../base/limits.ts';
import { endWith } from '../../../base/net/sockets.ts';
import { type HttpResponse, problem, reasonPhrase } from '../response.ts';

export const LATE = problem('request-timeout', 'the request did not arrive in time');
export const CUT_OFF = problem('bad-request', 'the connection was closed in the middle of the request');

/** The response to an error from node:http's parser. */
export function headProblem(error: Error): HttpResponse {
  const code = 'code' in error ? error.code : undefined;
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      if (requestLineIsTooLong(error)) {
        return problem('uri-too-long', `a path and query may have at most ${MAX_URL_BYTES} bytes`);
      }
      return problem('headers-too-large', `the request headers may have at most ${MAX_HEADER_BYTES} bytes`);
    case 'HPE_CHUNK_EXTENSIONS_OVERFLOW':
      return problem('body-too-large', 'the chunk extensions are too long');
    case 'HPE_INVALID_URL':
      return problem(
        'bad-request',
        'malformed HTTP: a path and query may contain only ASCII characters; percent-encode all others',
      );
    default:
      return problem('bad-request', `malformed HTTP: ${reasonOf(error)}`);
  }
}

/**
 * Detectable only if the request started in the packet that overflowed. Otherwise the error blames the headers.
 */
function requestLineIsTooLong(error: Error): boolean {
  if (!('rawPacket' in error) || !Buffer.isBuffer(error.rawPacket)) return false;
  const lineEnd = error.rawPacket.indexOf('\n');
  const begins = /^[A-Z-]+ \//.test(error.rawPacket.toString('latin1', 0, 32));
  return begins && (lineEnd === -1 || lineEnd > MAX_HEADER_BYTES);
}

function reasonOf(error: Error): string {
  return 'reason' in error && typeof error.reason === 'string' ? error.reason : error.message;
}

/** Sends a text response and closes. It lingers for a while, so that a reset can't destroy the response. */
export function rejectConnection(
  socket: Socket,
  { status, headers, text }: HttpResponse,
  clock: Clock,
): void {
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  const head = [
    `HTTP/1.1 ${status} ${reasonPhrase(status)}`,
    ...Object.entries(headers).map(([name, value]) => `${name}: ${value}`),
    'Connection: close',
    'Cache-Control: no-store',
    'Content-Type: text/plain; charset=utf-8',
    `Content-Length: ${Buffer.byteLength(text)}`,
  ];
  endWith(socket, `${head.join('\r\n')}\r\n\r\n${text}`, clock);
}
