/** An archive in Amazon S3 or a compatible store. */
import type { Readable } from 'node:stream';
import {
  type _Object,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  type ListObjectsV2Output,
  paginateListObjectsV2,
  type S3Client,
} from '@aws-sdk/client-s3';
import { Upload } from '@aws-sdk/lib-storage';
import { InvalidBackup } from '../file.ts';
import type { Archive, BucketOptions, FolderContents, ListedFile } from './archive.ts';
import { BucketClient } from './bucket/client.ts';
import { adviceFor, causeOf, isDeclined, statusOf } from './bucket/errors.ts';
import { listVersions, type Versions, whyDeletedFilesStay } from './bucket/versions.ts';

/** Replacing a shorter string would garble a message, and no real credential is that short. */
const MIN_SECRET_LENGTH = 8;
/** A file in one of these storage classes is readable only for some days after it was retrieved. */
const COLD_CLASSES = ['GLACIER', 'DEEP_ARCHIVE'];
/** How often a node checks the lifecycle rules of a bucket with versioning. */
const LIFECYCLE_CHECK_MS = 86_400_000;
const NO_VERSIONS: Versions = { prefixes: [], hidden: new Map(), hasGaps: false };

const LIFECYCLE_ADVICE =
  'Without such a rule, deleting old backups frees no space, and erased customers stay in them forever. Add a lifecycle rule with ' +
  'NoncurrentVersionExpiration and ExpiredObjectDeleteMarker. See docs/operate/backup.md#lifecycle-rule';
const VERSIONS_ADVICE =
  'That matters only if the bucket has versioning, and files were deleted or overwritten. Reading them needs s3:ListBucketVersions and s3:GetObjectVersion.';

export class BucketArchive implements Archive {
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #options: BucketOptions;
  /** The version to read, for each key that was listed with another one than its current. */
  readonly #versionIds = new Map<string, string | undefined>();
  #client: BucketClient | undefined;
  #readsVersions: boolean;
  /** On the monotonic clock. */
  #lifecycleCheckAt = 0;

  /** `prefix` is empty, or ends with a slash. */
  constructor(bucket: string, prefix: string, options: BucketOptions) {
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#options = options;
    this.#readsVersions = options.readsFirstVersions;
  }

  async prepare(): Promise<void> {
    const command = new ListObjectsV2Command({ Bucket: this.#bucket, Prefix: this.#prefix, MaxKeys: 1 });
    await this.#explained('', 's3:ListBucket', () => this.#sdk.send(command).then(expectListing));
  }

  list(folder: string): Promise<FolderContents> {
    const Prefix = this.#prefix + folder;
    const request = { Bucket: this.#bucket, Prefix, Delimiter: '/' };
    const fileOf = ({
      Key = '',
      Size: size = 0,
      ETag: tag,
      StorageClass = 'STANDARD',
    }: _Object): ListedFile => ({
      name: Key.slice(Prefix.length),
      size,
      tag,
      ...(COLD_CLASSES.includes(StorageClass) && { isDoubtful: true }),
    });
    return this.#explained(folder, 's3:ListBucket', async () => {
      const [prefixes, files] = [[] as string[], new Map<string, ListedFile>()];
      // The paginator writes its token into the request.
      for await (const page of paginateListObjectsV2({ client: this.#sdk }, { ...request })) {
        expectListing(page);
        for (const one of page.CommonPrefixes ?? []) prefixes.push(one.Prefix ?? '');
        for (const object of page.Contents ?? []) files.set(object.Key ?? '', fileOf(object));
      }
      // Versions only add to that, so a store that misunderstands the request for them can't hide a file.
      const versions = await this.#versionsIn(request);
      for (const [key, first] of versions.hidden) {
        const current = files.get(key);
        // A retried upload stores the same bytes twice, and so does a copy out of Glacier.
        if (current !== undefined && current.tag === first.ETag && !current.isDoubtful) continue;
        this.#versionIds.set(key, first.VersionId);
        const hidden = current === undefined ? 'deleted' : 'overwritten';
        files.set(key, { ...fileOf(first), hidden, ...(versions.hasGaps && { isDoubtful: true }) });
      }
      const folders = [...new Set([...prefixes, ...versions.prefixes])].map((one) =>
        one.slice(Prefix.length, -1),
      );
      return { folders, files: [...files.values()] };
    });
  }

  /** A large file is a multipart upload, of which one part of 5 MB is in flight at a time. */
  async put(path: string, Body: Readable): Promise<void> {
    const params = { ...this.#objectAt(path), Body, ContentType: 'application/gzip' };
    const { VersionId } = await this.#explained(path, 's3:PutObject', () =>
      new Upload({ client: this.#sdk, queueSize: 1, params }).done(),
    );
    if (VersionId !== undefined && VersionId !== 'null') void this.#checkLifecycle();
  }

  read(path: string, start: number, length: number): Promise<Uint8Array> {
    const object = this.#objectAt(path);
    const VersionId = this.#versionIds.get(object.Key);
    const command = new GetObjectCommand({
      ...object,
      VersionId,
      Range: `bytes=${start}-${start + length - 1}`,
    });
    return this.#explained(
      path,
      VersionId === undefined ? 's3:GetObject' : 's3:GetObjectVersion',
      async () => {
        const { Body } = await this.#sdk.send(command).catch((error: Error) => {
          throw unusableFile(error, path, VersionId) ?? error;
        });
        return (await Body?.transformToByteArray()) ?? new Uint8Array();
      },
    );
  }

  delete(path: string): Promise<void> {
    return this.#explained(path, 's3:DeleteObject', async () => {
      try {
        const { DeleteMarker } = await this.#sdk.send(new DeleteObjectCommand(this.#objectAt(path)));
        // While versioning is suspended, new files get no version ID, but the older ones still stay.
        if (DeleteMarker) void this.#checkLifecycle();
      } catch (error) {
        // Amazon S3 reports success if the file doesn't exist, but Google Cloud Storage doesn't.
        if (statusOf(error) !== 404 || (error as Error).name === 'NoSuchBucket') throw error;
      }
    });
  }

  close(): void {
    this.#client?.close();
  }

  /** It is created on first use, so that an invalid variable fails the backups and not the node. */
  get #sdk(): S3Client {
    const { patience, log, clock } = this.#options;
    this.#client ??= new BucketClient(patience, clock, (error, key) =>
      log('debug', 'backup request retried', { reason: this.#describe(key, error), advice: 'Retrying.' }),
    );
    return this.#client.sdk;
  }

  #objectAt(path: string) {
    return { Bucket: this.#bucket, Key: this.#prefix + path };
  }

  /** Falls back to the current files for good, unless the versions can be both listed and read. */
  async #versionsIn(folder: { Bucket: string; Prefix: string }): Promise<Versions> {
    if (!this.#readsVersions) return NO_VERSIONS;
    try {
      const versions = await listVersions(this.#sdk, folder);
      const { Key, VersionId } = [...versions.hidden.values()][0] ?? {};
      if (Key !== undefined && this.#versionIds.size === 0)
        await this.#sdk
          .send(new GetObjectCommand({ Bucket: this.#bucket, Key, VersionId, Range: 'bytes=0-0' }))
          .catch((error: Error) => {
            if (error.name === 'AccessDenied') throw error;
          });
      return versions;
    } catch (error) {
      if (!isDeclined(error)) throw error;
      this.#readsVersions = false;
      const reason = `only the current versions of the files are used: ${this.#describe(this.#prefix, error)}`;
      this.#options.log('warn', 'backup versions unreadable', { reason, advice: VERSIONS_ADVICE });
      return NO_VERSIONS;
    }
  }

  async #checkLifecycle(): Promise<void> {
    const now = this.#options.clock.monotonic();
    if (now < this.#lifecycleCheckAt) return;
    this.#lifecycleCheckAt = now + LIFECYCLE_CHECK_MS;
    try {
      const reason = await whyDeletedFilesStay(this.#sdk, this.#bucket, this.#prefix);
      if (reason !== null)
        this.#options.log('warn', 'deleted backups are kept', { reason, advice: LIFECYCLE_ADVICE });
    } catch {
      // The store is unavailable, which the next file reports. The one after that repeats this check.
      this.#lifecycleCheckAt = 0;
    }
  }

  /** Replaces the SDK's error with one that names the file. `permission` is the one that the request needs. */
  async #explained<T>(path: string, permission: string, request: () => Promise<T>): Promise<T> {
    try {
      return await request();
    } catch (error) {
      if (error instanceof InvalidBackup) throw error;
      const [text, advice] = [this.#describe(this.#prefix + path, error), adviceFor(error, permission)];
      throw new Error(advice === null ? text : `${text}. ${advice}`);
    }
  }

  /** One line that is safe to log. A server may quote the request in its message. */
  #describe(key: string, error: unknown): string {
    let text = causeOf(error).replaceAll(/\/\/\S*@/g, '//');
    for (const secret of this.#client?.secrets ?? [])
      if (secret !== undefined && secret.length >= MIN_SECRET_LENGTH)
        text = text.replaceAll(secret, '[redacted]');
    return `s3://${this.#bucket}/${key}: ${text.replace(/\.$/, '')}`;
  }
}

/** The errors that concern only this file, so that the backups that don't need it stay usable. */
function unusableFile({ name }: Error, path: string, versionId: string | undefined): InvalidBackup | null {
  const file = versionId === undefined ? path : `${path} (version ${versionId})`;
  if (name === 'NoSuchKey' || name === 'NoSuchVersion')
    return new InvalidBackup('truncated', `${file} is missing`);
  if (name !== 'InvalidObjectState') return null;
  return new InvalidBackup(
    'truncated',
    `${file} is archived in Glacier. Retrieve the files in its folder with "aws s3api restore-object", as in docs/operate/backup.md#files-in-glacier`,
  );
}

/** The SDK takes any status 200 for a success, so a proxy's default page would pass for a bucket that stores every file. */
function expectListing({ Name, KeyCount, IsTruncated }: ListObjectsV2Output): void {
  if ((Name ?? KeyCount ?? IsTruncated) === undefined)
    throw new Error('the response is not a listing of a bucket. Check that AWS_ENDPOINT_URL is an S3 server');
}
