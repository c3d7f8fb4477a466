import { type Clock, SYSTEM_CLOCK } from '../../../base/clock.ts';
import type { Log } from '../../../base/observe/log.ts';
import { throttled } from '../../../base/observe/throttle.ts';
import { bucketIn } from '../../settings.ts';
import type { Archive, BucketOptions, Patience } from './archive.ts';
import { DirectoryArchive } from './directory.ts';

/** A node reports a failure soon, and tries again by itself. But a failed upload costs it its chain. */
const NODE_PATIENCE: Patience = { first: 0, upload: 60_000, other: 5_000 };
/** A restore can take hours, and would have to start over. */
const COMMAND_PATIENCE: Patience = { first: 20_000, upload: 300_000, other: 300_000 };
/** A command says at most this often that it is waiting. */
const NOTICE_INTERVAL_MS = 10_000;

/** Opens the location for a node, which sees the files as they are now. */
export function openArchive(
  location: string,
  log: Log = () => {},
  clock: Clock = SYSTEM_CLOCK,
): Promise<Archive> {
  return open(location, { patience: NODE_PATIENCE, readsFirstVersions: false, log, clock });
}

/** Opens the location for a command, which sees each file as it was first stored. `warn` gets sentences for the user. */
export function openToRestore(
  location: string,
  warn: (text: string) => void = console.error,
  clock: Clock = SYSTEM_CLOCK,
): Promise<Archive> {
  const print: Log = (_level, _event, { reason, advice } = {}) => warn(`Warning: ${reason}. ${advice}`);
  const log = throttled(print, { intervalMs: NOTICE_INTERVAL_MS, clock });
  return open(location, { patience: COMMAND_PATIENCE, readsFirstVersions: true, log, clock });
}

/**
 * Opens `s3://BUCKET/PREFIX` or a directory, without accessing it yet. Throws if `location` is any other URL. Only a bucket
 * loads the AWS SDK, which takes about 12 MB of memory.
 */
async function open(location: string, options: BucketOptions): Promise<Archive> {
  const bucket = bucketIn(location);
  if (bucket === null) return new DirectoryArchive(location, options.clock);
  return new (await import('./s3.ts')).BucketArchive(bucket.name, bucket.prefix, options);
}
