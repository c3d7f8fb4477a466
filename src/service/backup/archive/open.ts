import { bucketIn } from '../../settings.ts';
import type { Archive } from './archive.ts';
import { DirectoryArchive } from './directory.ts';

/**
 * Opens `s3://BUCKET/PREFIX` or a directory, without accessing it yet. Throws if `location` is any other URL. Only a bucket
 * loads the AWS SDK, which takes about 12 MB of memory.
 */
export async function openArchive(location: string): Promise<Archive> {
  const bucket = bucketIn(location);
  if (bucket === null) return new DirectoryArchive(location);
  return new (await import('./s3.ts')).BucketArchive(bucket.name, bucket.prefix);
}
