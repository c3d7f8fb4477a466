import { Argument, InvalidArgumentError, Option } from 'commander';
import {
  DEFAULT_MAX_ENTRIES,
  DEFAULT_PEER_TIMEOUT_MS,
  MAX_PRIORITY,
  MAX_RETENTION_MS,
  MIN_RETENTION_MS,
} from '../base/limits.ts';
import { LOG_LEVELS, type LogLevel } from '../base/observe/levels.ts';
import {
  type Address,
  canonicalHost,
  DAMAGED_SUFFIX,
  type ListenAddress,
  parseNode,
} from '../consensus/index.ts';
import { countIn, millisecondsIn, spanOf } from '../counter/policy/syntax.ts';

/** The settings of one node. A flag overrides its environment variable, which overrides the default. */
export interface Settings {
  readonly id: string;
  readonly listen: ListenAddress;
  /** Set if nobody has chosen `listen`. */
  readonly isListenDefault?: boolean;
  /** The address to listen on for Redis clients. Without it, the Redis protocol is disabled. */
  readonly redis?: ListenAddress;
  /** The address to listen on for Envoy's rate limit service. Without it, gRPC is disabled. */
  readonly grpc?: ListenAddress;
  /** The path of the token file. Without it, clients are not authenticated. */
  readonly tokens?: string;
  /** Whether other machines may use the node without a token. */
  readonly open?: boolean;
  /** The path of the policy file. */
  readonly policies?: string;
  /** The origins of the web pages that may use counters. */
  readonly allowOrigins?: readonly string[];
  /** Host names that browsers may use over plain HTTP, in addition to private ones. */
  readonly allowHosts?: readonly string[];
  /** This node's address in the node list, if it can't be detected automatically. */
  readonly advertise?: Address;
  /** The parent of the data directories, which are named after the node IDs. */
  readonly data: string;
  /** What happens to the data directory once the node has left its cluster. */
  readonly removedData: 'keep' | 'archive';
  readonly durability: 'disk' | 'process';
  readonly minority: 'accept' | 'reject';
  /** The healthy node with the highest priority leads. */
  readonly priority: number;
  /** Milliseconds. By default, both follow the distances between the nodes. */
  readonly commitTimeout?: number;
  readonly readTimeout?: number;
  /** For how many milliseconds a peer may be silent. See `PeerTimeouts`. */
  readonly peerTimeout: number;
  /** For how many milliseconds idempotency keys and holds are remembered, unless a request asks for less. */
  readonly keyRetention: number;
  /** The number of stored idempotency keys and holds from which new ones are rejected. */
  readonly maxKeys: number;
  /** Where the node writes its backups: `s3://BUCKET/PREFIX`, or a directory. If it is missing or empty, the node writes none. */
  readonly backup?: string;
  /** The time between two backups, and for how long they are kept, in milliseconds. */
  readonly backupInterval: number;
  readonly backupRetention: number;
  /** The paths of the credential files. */
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly secret?: string;
  readonly unsecured: 'accept' | 'reject';
  readonly logLevel: LogLevel;
  /** The file that the trace is appended to. If it is missing or empty, nothing is traced. */
  readonly trace?: string;
  /** One in this many counters is traced. */
  readonly traceSample: number;
}

const MAX_SAMPLE = 999_999;

export const idArgument = new Argument('<id>', "name of this node's data directory, such as 1").argParser(
  parseId,
);

/** Like `idArgument`, but also accepts the directory that a repair has set aside. */
export const storeArgument = new Argument(
  '<id>',
  'name of the data directory, such as 1 or 1.damaged',
).argParser((text) =>
  text.endsWith(DAMAGED_SUFFIX)
    ? parseId(text.slice(0, -DAMAGED_SUFFIX.length)) + DAMAGED_SUFFIX
    : parseId(text),
);

/** An option that can also be set in the environment: --read-timeout is QUORATE_READ_TIMEOUT. */
function setting(flags: string, description: string): Option {
  const option = new Option(flags, description);
  return option.env(`QUORATE_${option.name().toUpperCase().replaceAll('-', '_')}`);
}

/** All options of a node. `data` is the default for --data. Without it, the caller must choose a directory. */
export const settingOptions = (data?: string): readonly Option[] => [
  ...networkOptions(),
  setting(
    '--data <directory>',
    'parent directory; each node stores its data in a subdirectory named after its ID',
  )
    .default(data)
    .argParser(parsePath('directory')),
  setting(
    '--removed-data <action>',
    'what to do with the data directory after removal from the cluster: "archive" renames it, so the node restarts empty',
  )
    .choices(['keep', 'archive'])
    .default('keep'),
  setting(
    '--durability <kind>',
    '"disk" survives power loss; "process" is faster but only survives a process crash',
  )
    .choices(['disk', 'process'])
    .default('disk'),
  setting(
    '--minority <kind>',
    'without a majority, either reject plain increments, or accept them onto this one disk and apply them later',
  )
    .choices(['accept', 'reject'])
    .default('reject'),
  setting(
    '--priority <number>',
    `from 0 to ${MAX_PRIORITY}; the healthy node with the highest priority leads`,
  )
    .default(0)
    .argParser(parseCount(MAX_PRIORITY, 0)),
  ...timeoutOptions(),
  policiesOption(),
  ...keyOptions(),
  ...backupOptions(),
  ...securityOptions(),
  setting('--log-level <level>', 'minimum level to log to stderr').choices(LOG_LEVELS).default('info'),
  setting('--trace <file>', 'append every protocol event to this file, for the trace checker').argParser(
    parseOutput('file'),
  ),
  setting('--trace-sample <count>', 'trace only one in this many counters')
    .default(1)
    .argParser(parseCount(MAX_SAMPLE)),
];

/** The defaults of all options. Environment variables don't affect them. */
export function defaultSettings(): Omit<Settings, 'id' | 'data' | 'listen'> {
  const defaults = settingOptions().map((option) => [option.attributeName(), option.defaultValue]);
  return Object.fromEntries(defaults.filter(([, value]) => value !== undefined));
}

const networkOptions = (): Option[] => [
  setting(
    '--listen <host:port>',
    'address to listen on for HTTP clients and peers (default: 127.0.0.1:7777, or [::]:7777 with --tokens or --open)',
  ).argParser(parseListen),
  setting('--open', 'let other machines read and change every counter without a token'),
  setting('--redis <host:port>', 'address to listen on for Redis clients (default: disabled)').argParser(
    parseListen,
  ),
  setting(
    '--grpc <host:port>',
    "address to listen on for Envoy's rate limit service (default: disabled)",
  ).argParser(parseListen),
  setting(
    '--tokens <file>',
    'require clients to present a token from this file (see `quorate tokens`); needs --secret or --tls-ca',
  ).argParser(parsePath('file')),
  setting(
    '--allow-origins <list>',
    'comma-separated origins whose web pages may use counters (CORS), such as https://shop.example',
  ).argParser(parseOrigins),
  setting(
    '--allow-hosts <list>',
    'public host names that browsers may use over plain HTTP, such as a.example,*.b.example',
  ).argParser(parseHosts),
  setting(
    '--advertise <address>',
    "this node's address in the node list, if it can't be detected automatically, as behind NAT",
  ).argParser(parseAddress),
];

const timeoutOptions = (): Option[] => [
  setting(
    '--commit-timeout <duration>',
    'how long a write waits for a majority; at most a minute with a key or a hold (default: 1s, or longer between distant nodes)',
  ).argParser(parseDuration),
  setting(
    '--read-timeout <duration>',
    'how long a linearizable read waits for a majority (default: 5s, or longer between distant nodes)',
  ).argParser(parseDuration),
  setting(
    '--peer-timeout <duration>',
    'how long a peer may be silent before it counts as down, from 500ms to 10s',
  )
    .default(DEFAULT_PEER_TIMEOUT_MS, '500ms')
    .argParser(durationWithin('500ms', '10s', '1s or 1500ms')),
];

const keyOptions = (): Option[] => [
  setting('--key-retention <duration>', 'how long idempotency keys and holds are remembered, from 2m to 24h')
    .default(MAX_RETENTION_MS, '24h')
    .argParser(durationWithin(spanOf(MIN_RETENTION_MS), spanOf(MAX_RETENTION_MS), '10m or 6h')),
  setting(
    '--max-keys <count>',
    'number of stored idempotency keys and holds from which new ones are rejected',
  )
    .default(DEFAULT_MAX_ENTRIES)
    .argParser(parseCount(999_999_999_999)),
];

const backupOptions = (): Option[] => [
  setting(
    '--backup <location>',
    'back up continuously to s3://BUCKET/PREFIX or to a directory (default: disabled)',
  ).argParser((text) => (bucketIn(text) === null ? parseOutput('directory')(text) : text)),
  setting(
    '--backup-interval <duration>',
    'time between two backups, from 100ms to 5m; a restore can lose about this much',
  )
    .default(60_000, '1m')
    .argParser(durationWithin('100ms', '5m', '10s or 1m')),
  setting('--backup-retention <duration>', 'how far back in time a restore can go')
    .default(millisecondsIn('14d'), '14d')
    .argParser(durationWithin('1s', '3650d', '48h or 30d')),
];

const securityOptions = (): Option[] => [
  setting('--tls-cert <file>', "this node's TLS certificate; requires TLS from clients and peers").argParser(
    parsePath('file'),
  ),
  setting('--tls-key <file>', 'private key for --tls-cert').argParser(parsePath('file')),
  tlsCaOption('CA certificate; peers must present a certificate that it issued'),
  setting(
    '--secret <file>',
    'file with a shared secret of at least 32 bytes that peers must authenticate with',
  ).argParser(parsePath('file')),
  setting(
    '--unsecured <kind>',
    'whether to allow connections without TLS or the secret; use "accept" only while securing a running cluster',
  )
    .choices(['accept', 'reject'])
    .default('reject'),
];

/** Shared with `quorate cluster`. */
export function policiesOption(): Option {
  return setting(
    '--policies <file>',
    'apply the limits and plans in this YAML file, and reload it when it changes',
  ).argParser(parsePath('file'));
}

/** Shared with the commands that connect to a node. */
export function tlsCaOption(description: string): Option {
  return setting('--tls-ca <file>', description).argParser(parsePath('file'));
}

/** The ID is used as a directory name, so only safe characters are allowed. */
function parseId(text: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/.test(text)) return text;
  throw new InvalidArgumentError('Expected 1 to 64 letters, digits, "-" or "_", such as 1.');
}

/** Returns a parser for durations from `min` to `max`. Its result is in milliseconds. */
function durationWithin(min: string, max: string, examples: string) {
  return (text: string): number => {
    const ms = millisecondsIn(text);
    if (ms >= millisecondsIn(min) && ms <= millisecondsIn(max)) return ms;
    throw new InvalidArgumentError(`Expected a duration from ${min} to ${max}, such as ${examples}.`);
  };
}

export const parseDuration = durationWithin('10ms', '10m', '500ms, 2s or 1m');

/**
 * The bucket in a location of backups, or null if it is a path. `prefix` is empty, or ends with a slash. Throws if the location
 * is any other URL. That isn't an InvalidArgumentError, because Commander would repeat the URL, which may have a password in it.
 */
export function bucketIn(location: string): { readonly name: string; readonly prefix: string } | null {
  if (!/^(?:s3:|[a-z][a-z\d+.-]+:\/\/)/i.test(location)) return null;
  const [, name, path = ''] = /^s3:\/\/([\w.-]+)(?:\/([^?#@]*))?$/.exec(location) ?? [];
  const folders = path.split('/').filter((folder) => folder !== '');
  if (name !== undefined && !folders.some((folder) => /^\.\.?$/.test(folder)))
    return { name, prefix: folders.map((folder) => `${folder}/`).join('') };
  throw new Error(
    'the location of backups must be s3://BUCKET/PREFIX or a directory. ' +
      'An endpoint and credentials go in AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
  );
}

export function parseListen(text: string): ListenAddress {
  const [, bracketed, bare, port] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = canonicalHost(bracketed ?? bare ?? '');
  if (host !== null && Number(port) <= 65_535) return { host, port: Number(port) };
  throw new InvalidArgumentError('Expected an address and a port, such as 0.0.0.0:7777 or [::]:7777.');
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
    'Expected origins without a path, such as https://shop.example,http://localhost:3000.',
  );
}

export function parseHosts(text: string): string[] {
  const hosts = text.toLowerCase().split(',');
  if (hosts.every((host) => /^(?:\*|[\w-]+)(?:\.[\w-]+)*$/.test(host))) return hosts;
  throw new InvalidArgumentError(
    'Expected host names without a port, such as a.example,*.b.example, or * for all.',
  );
}

/** Whether `text` means on or off. Null if it is anything else. */
export function switchIn(text: string): boolean | null {
  if (/^(?:true|on|yes|enabled?|1)$/i.test(text)) return true;
  return /^(?:false|off|no|none|null|disabled?|0|)$/i.test(text) ? false : null;
}

export function parsePath(what: string) {
  return (text: string): string => {
    if (text !== '' && !text.includes('\0')) return text;
    throw new InvalidArgumentError(`Expected the path of a ${what}.`);
  };
}

/** Like `parsePath`, for something optional that is created. A word such as "off" turns it off, and gives an empty path. */
export function parseOutput(what: string) {
  return (text: string): string => {
    const isOn = switchIn(text);
    if (isOn)
      throw new InvalidArgumentError(`Expected a location. For a ${what} of that name, write ./${text}`);
    return isOn === false ? '' : parsePath(what)(text);
  };
}

/** Returns a parser for integers from 1 to `max`. */
export function parseCount(max: number, min = 1) {
  return (text: string): number => {
    const count = countIn(text);
    if (count >= min && count <= max) return count;
    throw new InvalidArgumentError(`Expected a number from ${min} to ${max}.`);
  };
}
