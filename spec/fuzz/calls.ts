/** The input that the fuzzer sends. None of it may change a counter, other than the scratch counters of requests.ts. */
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { SeededRandom } from '../../testbed/random.ts';
import { oddRequest } from './requests.ts';

export interface Target {
  readonly http: { readonly host: string; readonly port: number };
  readonly redis: { readonly host: string; readonly port: number };
  /** For a node with TLS and tokens: a token that is allowed to write the fuzzer's counters. */
  readonly token?: string | undefined;
  /** Likewise, a token that may call every route. */
  readonly admin?: string | undefined;
  /** A recording of what another node sent over its link, without TLS. */
  readonly link: Buffer;
  /** Recordings of what nodes and clients sent to the TLS node, including an authenticated increment. */
  readonly tls: readonly Buffer[];
}

export interface Call {
  readonly kind: string;
  /** Set for a complete request, whose response is checked. */
  readonly route?: string;
  readonly to: Target['http'];
  readonly bytes: Buffer;
  /** Whether to complete a TLS handshake first, without a client certificate. */
  readonly isInTls: boolean;
  readonly ending: 'close' | 'reset' | 'silence';
}

/** The fuzzer closes each connection after this many milliseconds. */
const TIMEOUT_MS = 2_000;
const NAME = 'bench-fuzz';
/** The share of connections that send a complete request with odd values. */
const ODD_SHARE = 0.2;

const http = (line: string, fields = '', body = '') =>
  `${line} HTTP/1.1\r\nHost: node\r\n${fields}${body && `Content-Length: ${Buffer.byteLength(body)}\r\n`}\r\n${body}`;
const resp = (...words: string[]) =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;

/** Write requests. Each takes effect only when complete, so any truncation of it is harmless. */
function writes(token?: string) {
  const field = token === undefined ? '' : `Authorization: Bearer ${token}\r\n`;
  const auth = token === undefined ? '' : resp('AUTH', token);
  return {
    http: [
      http(`POST /counter/${NAME}`, field, '123'),
      http(`POST /counter/${NAME}?max=999`, `${field}Idempotency-Key: "k"\r\n`, '123'),
      http(
        `POST /counter/${NAME}?limit=999/month&zone=Asia/Tokyo&anchor=31&rate=9/1s&burst=999`,
        field,
        '123',
      ),
      http(`PUT /counter/${NAME}/holds/h?max=999&ttl=1s`, `${field}Idempotency-TTL: 2m\r\n`, '123'),
      http(`POST /counter/${NAME}/holds/h/commit?force`, field, '123'),
      http(`POST /counter/${NAME}/holds/h/extend?ttl=1s`, field),
      http(`POST /counter/${NAME}/holds/h/resize?revision=1`, field, '123'),
      http(`DELETE /counter/${NAME}/holds/h`, field),
      http('POST /counters', field, `${NAME} 1\n${NAME}-2 23\n`),
      `${http(`POST /counter/${NAME}`, `${field}Transfer-Encoding: chunked\r\n`)}1\r\n1\r\n2\r\n23\r\n0\r\n\r\n`,
    ],
    redis: [
      auth + resp('INCRBY', NAME, '123'),
      `${auth}INCRBY ${NAME} 123\r\n`,
      auth + resp('MULTI') + resp('INCR', NAME) + resp('EXEC'),
    ],
  };
}

/** Read requests, which a few corrupted bytes cannot turn into writes. */
const READS = {
  http: [
    ...['/', '/status', '/metrics', '/config', '/counters?prefix=b&limit=5', '/export'],
    ...[`/counter/${NAME}`, `/counter/${NAME}/consistent_value`, '/peer/hello', '/peer/link', '/peer/id'],
    ...[
      `/counter/${NAME}/quota?limit=9/week&zone=Asia/Tokyo&anchor=sun&rate=9/1s`,
      `/counter/${NAME}/holds/h`,
    ],
    ...['http://node:7777/status', 'http://[::1]/counter/a', '*'],
  ].map((path) => http(`GET ${path}`, 'Accept: */*\r\nAuthorization: Bearer quorate_0\r\n')),
  redis: [['PING'], ['HELLO', '3'], ['AUTH', 'a', 'b'], ['MGET', NAME, 'b'], ['SCAN', '0', 'MATCH', '*']].map(
    (words) => resp(...words),
  ),
};

function oddCall(random: SeededRandom, { http: to, admin }: Target, calls: number): Call {
  const { route, line, body } = oddRequest(random, calls);
  const fields = [
    'Connection: close\r\n',
    admin === undefined ? '' : `Authorization: Bearer ${admin}\r\nQuorate-Token: ${admin}\r\n`,
    random.chance(0.5) ? 'Content-Type: application/json\r\n' : '',
    line.startsWith('GET /gateway/') ? 'Quorate-Limit: cost=2\r\n' : '',
  ];
  const bytes = Buffer.from(http(line, fields.join(''), body));
  return { kind: 'odd values', route, to, bytes, isInTls: admin !== undefined, ending: 'silence' };
}

/** `calls` is the number of earlier ones. */
export function callOf(random: SeededRandom, target: Target, calls: number): Call {
  if (random.chance(ODD_SHARE)) return oddCall(random, target, calls);
  const noise = (most: number) =>
    Buffer.from(Array.from({ length: 1 + random.below(most) }, () => random.below(256)));
  const cut = (whole: Buffer | string) => Buffer.from(whole).subarray(0, random.below(whole.length));
  const garbled = (whole: Buffer | string) => {
    const bytes = Buffer.from(whole);
    for (const byte of noise(3)) bytes[random.below(bytes.length)] = byte;
    return bytes;
  };
  const port = random.chance(0.7) ? 'http' : 'redis';
  const { token, link, tls } = target;
  const hello = link.subarray(0, link.indexOf('\r\n\r\n') + 4);
  const kinds: Record<string, () => Buffer> = {
    'random bytes': () => noise(random.pick([8, 256, 20_000])),
    'replayed TLS': () => random.pick(tls),
    'truncated TLS': () => cut(random.pick(tls)),
    'garbled TLS': () => garbled(random.pick(tls).subarray(0, 2_048)),
    'truncated write': () => cut(random.pick(writes(token)[port])),
    'truncated read': () => cut(random.pick(READS[port])),
    'garbled read': () => garbled(random.pick(READS[port])),
    'replayed link': () => link,
    'truncated link': () => cut(link),
    'link of random bytes': () => Buffer.concat([hello, Buffer.alloc(4), noise(256)]),
    // An unsecured node is expected to execute these, since anyone may write its counters or pose as a peer.
    ...(token !== undefined && {
      'write without a token': () => Buffer.from(random.pick(writes()[port])),
      'garbled write': () => garbled(random.pick(writes()[port])),
      'garbled link': () => garbled(link.subarray(0, 2_048)),
    }),
  };
  const [kind, make] = random.pick(Object.entries(kinds));
  const isInTls = token !== undefined && !kind.endsWith('TLS') && random.chance(0.7);
  const ending = random.pick(['close', 'close', 'reset', 'silence'] as const);
  return { kind, to: target[port], bytes: make(), isInTls, ending };
}

/** Resolves once the connection is closed, with the status of an HTTP response or else null. */
export function send({ to, bytes, isInTls, ending }: Call): Promise<number | null> {
  const plain = connect(to);
  const socket = isInTls ? connectTls({ socket: plain, rejectUnauthorized: false }) : plain;
  const timer = setTimeout(() => plain.destroy(), TIMEOUT_MS);
  let status: number | null = null;
  socket.on('error', () => {}).resume();
  socket.once('data', (chunk: Buffer) => {
    status = Number(/^HTTP\/1\.1 (\d+)/.exec(chunk.toString('latin1', 0, 12))?.[1]) || null;
  });
  socket.once(isInTls ? 'secureConnect' : 'connect', () => {
    if (ending === 'close') socket.end(bytes);
    else socket.write(bytes, () => ending === 'reset' && !plain.destroyed && plain.resetAndDestroy());
  });
  return new Promise((resolve) =>
    plain
      .on('error', () => {})
      .once('close', () => {
        clearTimeout(timer);
        resolve(status);
      }),
  );
}
