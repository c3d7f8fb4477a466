/** A gRPC client on node:http2, so that tests control every frame, and nothing reconnects or retries unnoticed. */
import {
  type ClientHttp2Session,
  connect,
  type OutgoingHttpHeaders,
  type SecureClientSessionOptions,
} from 'node:http2';
import { status } from '@grpc/grpc-js';
import { HEALTH_CHECK, SHOULD_RATE_LIMIT } from '../src/protocols/grpc/methods.ts';
import type { RateLimitResponse } from '../src/protocols/grpc/rate-limit.ts';

export interface Reply {
  /** Such as `OK` or `UNAVAILABLE`. It is `RESET` if the stream closed without a status. */
  readonly code: string;
  readonly details: string;
  readonly message: Buffer;
  /** Its headers and trailers. */
  readonly fields: Readonly<Record<string, string>>;
}

/** A request with one descriptor, for the counter `DOMAIN/user=USER`, with a limit per year. */
export function hit(user = 'a', domain = 'shop', requestsPerUnit = 1_000_000) {
  const entries = [{ key: Buffer.from('user'), value: Buffer.from(user) }];
  return {
    domain: Buffer.from(domain),
    descriptors: [{ entries, limit: { requestsPerUnit, unit: 'YEAR' } }],
  };
}

export function framed(message: Buffer, isCompressed = false): Buffer {
  const prefix = Buffer.of(Number(isCompressed), 0, 0, 0, 0);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

export class GrpcClient {
  readonly session: ClientHttp2Session;
  readonly closed: Promise<unknown>;
  readonly #headers: OutgoingHttpHeaders;

  /** `address` is HOST:PORT. With `ca`, it uses TLS. */
  constructor(address: string, { token, ...options }: SecureClientSessionOptions & { token?: string } = {}) {
    this.session = connect(`${options.ca ? 'https' : 'http'}://${address}`, options).on('error', () => {});
    this.closed = new Promise((resolve) => this.session.once('close', resolve));
    this.#headers = {
      ':method': 'POST',
      ':path': SHOULD_RATE_LIMIT.path,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    };
  }

  /** Starts a call, without sending its message. */
  open(headers: OutgoingHttpHeaders = {}) {
    const stream = this.session.request({ ...this.#headers, ...headers }).on('error', () => {});
    const chunks: Buffer[] = [];
    const reply = new Promise<Reply>((resolve) => {
      const fields: Record<string, string> = {};
      const receive = (more: object) => Object.assign(fields, more);
      const finish = () =>
        resolve({
          code: status[Number(fields['grpc-status'])] ?? 'RESET',
          details: decodeURI(fields['grpc-message'] ?? ''),
          message: Buffer.concat(chunks).subarray(5),
          fields,
        });
      stream.on('response', receive).on('trailers', receive).on('end', finish).on('close', finish);
    });
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    return { stream, reply };
  }

  send(body: Buffer, headers?: OutgoingHttpHeaders): Promise<Reply> {
    const { stream, reply } = this.open(headers);
    stream.end(body);
    return reply;
  }

  /** `response` has only default values unless `code` is `OK`. */
  async shouldRateLimit(request: object = hit(), headers?: OutgoingHttpHeaders) {
    const { message, ...reply } = await this.send(
      framed(SHOULD_RATE_LIMIT.requestSerialize(request)),
      headers,
    );
    return { ...reply, response: SHOULD_RATE_LIMIT.responseDeserialize(message) as RateLimitResponse };
  }

  /** Returns `SERVING`, `NOT_SERVING`, or the code of the error. */
  async check(service = ''): Promise<string | undefined> {
    const { path, requestSerialize, responseDeserialize } = HEALTH_CHECK;
    const { code, message } = await this.send(framed(requestSerialize({ service })), { ':path': path });
    if (code !== 'OK') return code;
    return ['UNKNOWN', 'SERVING', 'NOT_SERVING'][(responseDeserialize(message) as { status: number }).status];
  }

  close(): void {
    this.session.destroy();
  }
}
