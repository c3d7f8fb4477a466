import { Argument, InvalidArgumentError, Option } from 'commander';
import { canonicalHost, DEFAULT_PORT, parseNode } from './cluster/addresses.ts';
import type { Address } from './cluster/configuration.ts';
import { LOG_LEVELS, type LogLevel } from './observe/levels.ts';

/** The settings of one node. A flag overrides its environment variable, which overrides the default. */
export interface Settings {
  readonly id: string;
  readonly listen: ListenAddress;
  /** Where clients of the Redis protocol are served, if they are. */
  readonly redis?: ListenAddress;
  /** The file of the tokens that clients have to show. Without it they need none. */
  readonly tokens?: string;
  /** The origins of the web pages that may use counters. */
  readonly allowOrigins?: readonly string[];
  /** Host names that browsers may use over plain HTTP, in addition to private ones. */
  readonly allowHosts?: readonly string[];
  /** The address of this node in the config, if it cannot find out itself. */
  readonly advertise?: Address;
  /** Parent of the data directories, one per id. */
  readonly data: string;
  /** What happens to the data directory once the node has left its cluster. */
  readonly removedData: 'keep' | 'archive';
  readonly durability: 'disk' | 'process';
  readonly minority: 'accept' | 'reject';
  /** Milliseconds. */
  readonly commitTimeout: number;
  /** Milliseconds. */
  readonly readTimeout: number;
  /** These are paths. */
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly secret?: string;
  readonly unsecured: 'accept' | 'refuse';
  readonly logLevel: LogLevel;
  /** The file that the trace is appended to. */
  readonly trace?: string;
  /** One of so many counters is traced. */
  readonly traceSample: number;
}

export interface ListenAddress {
  /** `::` means all addresses, including IPv4; `0.0.0.0` all of IPv4. */
  readonly host: string;
  /** With 0, the operating system chooses a free port. */
  readonly port: number;
}

/** Whether other machines reach the node, and need no token. */
export function isOpen({
  listen,
  redis = listen,
  tokens,
}: Pick<Settings, 'listen' | 'redis' | 'tokens'>): boolean {
  return tokens === undefined && [listen, redis].some(isReachable);
}

/**
 * Throws if clients would need a token while anyone could use the routes under `/peer/`, which have full access to the
 * cluster. A loopback address is no exception, because other local users and proxies can reach it.
 */
export function checkPeerAuthentication({ tokens, secret, tlsCert, tlsCa, unsecured }: Settings): void {
  if (tokens === undefined) return;
  if (secret === undefined && tlsCa === undefined)
    throw new Error(
      '--tokens requires --secret or --tls-ca: without them, anyone could pose as a node and bypass the tokens. ' +
        'See "Secure a cluster" in docs/operations.md',
    );
  if (unsecured === 'accept' && (secret === undefined || tlsCert === undefined))
    throw new Error(
      'with --tokens, --unsecured accept can only move a cluster between --secret and TLS, and requires both. ' +
        'To secure an open cluster, finish that first and add --tokens afterward',
    );
}

function isReachable({ host }: ListenAddress): boolean {
  return !/^(?:127\.|::1$)/.test(host);
}

const MIN_TIMEOUT_MS = 10;
const MAX_TIMEOUT_MS = 600_000;
const MAX_SAMPLE = 999_999;

export const idArgument = new Argument('<id>', 'names the data directory of this node: 1, 2, …').argParser(
  parseId,
);

/** All options of a node. `data` is the default of --data; without it the caller must choose a directory. */
export const settingOptions = (data?: string): readonly Option[] => [
  ...networkOptions(),
  new Option('--data <directory>', 'parent of the data directories, one per id')
    .env('QUORATE_DATA')
    .default(data)
    .argParser(parsePath('directory')),
  new Option(
    '--removed-data <action>',
    'archive: after removal from the cluster, rename the data directory so that the node restarts empty',
  )
    .env('QUORATE_REMOVED_DATA')
    .choices(['keep', 'archive'])
    .default('keep'),
  new Option(
    '--durability <kind>',
    'disk: survives power cuts; process: survives only kill -9, and is faster',
  )
    .env('QUORATE_DURABILITY')
    .choices(['disk', 'process'])
    .default('disk'),
  new Option(
    '--minority <kind>',
    'without a majority: accept increments and count them later, or refuse them',
  )
    .env('QUORATE_MINORITY')
    .choices(['accept', 'reject'])
    .default('accept'),
  new Option('--commit-timeout <duration>', 'how long an increment waits for a majority')
    .env('QUORATE_COMMIT_TIMEOUT')
    .default(1_000, '1s')
    .argParser(parseDuration),
  new Option('--read-timeout <duration>', 'how long a consistent read waits for a majority')
    .env('QUORATE_READ_TIMEOUT')
    .default(5_000, '5s')
    .argParser(parseDuration),
  ...securityOptions(),
  new Option('--log-level <level>', 'lowest level that is logged to stderr')
    .env('QUORATE_LOG_LEVEL')
    .choices(LOG_LEVELS)
    .default('info'),
  new Option('--trace <file>', 'appends every protocol event to that file, for the trace checker')
    .env('QUORATE_TRACE')
    .argParser(parsePath('file')),
  new Option('--trace-sample <count>', 'traces one of this many counters')
    .env('QUORATE_TRACE_SAMPLE')
    .default(1)
    .argParser(parseCount(MAX_SAMPLE)),
];

const networkOptions = (): Option[] => [
  new Option('--listen <host:port>', 'address for clients and other nodes')
    .env('QUORATE_LISTEN')
    .default({ host: '::', port: DEFAULT_PORT }, `[::]:${DEFAULT_PORT}, all addresses`)
    .argParser(parseListen),
  new Option(
    '--redis <host:port>',
    'address for clients of the Redis protocol, which are not served by default',
  )
    .env('QUORATE_REDIS')
    .argParser(parseListen),
  new Option('--tokens <file>', 'serves only clients with a token from this file: see `quorate tokens`')
    .env('QUORATE_TOKENS')
    .argParser(parsePath('file')),
  new Option(
    '--allow-origins <list>',
    'lets web pages of these origins use counters, like https://shop.example',
  )
    .env('QUORATE_ALLOW_ORIGINS')
    .argParser(parseOrigins),
  new Option(
    '--allow-hosts <list>',
    'public host names that browsers may use over plain HTTP, like a.example,*.b.example',
  )
    .env('QUORATE_ALLOW_HOSTS')
    .argParser(parseHosts),
  new Option('--advertise <address>', 'address of this node in the config, if it cannot find out itself')
    .env('QUORATE_ADVERTISE')
    .argParser(parseAddress),
];

const securityOptions = (): Option[] => [
  new Option('--tls-cert <file>', 'certificate of this node: with it, clients and nodes have to speak TLS')
    .env('QUORATE_TLS_CERT')
    .argParser(parsePath('file')),
  new Option('--tls-key <file>', 'private key of that certificate')
    .env('QUORATE_TLS_KEY')
    .argParser(parsePath('file')),
  tlsCaOption('certificate of the authority: each node needs a certificate that it issued'),
  new Option('--secret <file>', 'shared secret: each node has to prove that it knows it')
    .env('QUORATE_SECRET')
    .argParser(parsePath('file')),
  new Option('--unsecured <kind>', 'accept: also clients and nodes that lack these, while a cluster changes')
    .env('QUORATE_UNSECURED')
    .choices(['accept', 'refuse'])
    .default('refuse'),
];

/** The commands that ask a node have this option, too. */
export function tlsCaOption(description: string): Option {
  return new Option('--tls-ca <file>', description).env('QUORATE_TLS_CA').argParser(parsePath('file'));
}

/** An id is also the name of a directory. */
function parseId(text: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/.test(text)) return text;
  throw new InvalidArgumentError('Expected 1 to 64 letters, digits, "-" or "_", like 1.');
}

export function parseDuration(text: string): number {
  const [, digits, unit] = /^(\d{1,6})(ms|s|m)$/.exec(text) ?? [];
  const ms = Number(digits) * (unit === 'm' ? 60_000 : unit === 's' ? 1_000 : 1);
  if (ms >= MIN_TIMEOUT_MS && ms <= MAX_TIMEOUT_MS) return ms;
  throw new InvalidArgumentError('Expected a duration from 10ms to 10m, like 500ms, 2s or 1m.');
}

export function parseListen(text: string): ListenAddress {
  const [, bracketed, bare, port] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = canonicalHost(bracketed ?? bare ?? '');
  if (host !== null && Number(port) <= 65_535) return { host, port: Number(port) };
  throw new InvalidArgumentError('Expected an address and a port, like 0.0.0.0:7777 or [::]:7777.');
}

export function parseAddress(text: string): Address {
  const parsed = parseNode(text);
  if (parsed.kind === 'node') return parsed.node;
  throw new InvalidArgumentError(`It ${parsed.reason}.`);
}

export function parseOrigins(text: string): string[] {
  const origins = text.split(',');
  if (origins.every((origin) => URL.parse(origin)?.origin === origin)) return origins;
  throw new InvalidArgumentError(
    'Expected origins without a path, like https://shop.example,http://localhost:3000.',
  );
}

export function parseHosts(text: string): string[] {
  const hosts = text.toLowerCase().split(',');
  if (hosts.every((host) => /^(?:\*|[\w-]+)(?:\.[\w-]+)*$/.test(host))) return hosts;
  throw new InvalidArgumentError(
    'Expected host names without a port, like a.example,*.b.example, or * for all.',
  );
}

export function parsePath(what: string) {
  return (text: string): string => {
    if (text !== '' && !text.includes('\0')) return text;
    throw new InvalidArgumentError(`Expected the path of a ${what}.`);
  };
}

/** Returns a parser of whole numbers from 1 to `most`. */
export function parseCount(most: number) {
  return (text: string): number => {
    const count = Number(text);
    if (/^\d{1,15}$/.test(text) && count >= 1 && count <= most) return count;
    throw new InvalidArgumentError(`Expected a number from 1 to ${most}.`);
  };
}
