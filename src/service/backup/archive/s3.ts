/** An archive in Amazon S3 or a compatible store. The AWS SDK finds the credentials, the region and the endpoint in its usual places. */
import { homedir } from 'node:os';
import { Readable } from 'node:stream';
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  type ListObjectsV2Output,
  paginateListObjectsV2,
  S3Client,
  S3ServiceException,
} from '@aws-sdk/client-s3';
import { Upload } from '@aws-sdk/lib-storage';
import { explain } from '../../../base/observe/explain.ts';
import type { Archive, FolderContents } from './archive.ts';

/** The SDK makes three attempts, but by default, each would wait forever for a server that has hung. */
const TIMEOUTS_MS = { connectionTimeout: 5_000, socketTimeout: 10_000 };
/** The SDK doesn't retry a download that breaks off after its headers. */
const READ_ATTEMPTS = 5;
/** Far more than a page of a listing, or a range of a file. */
const MAX_RESPONSE_BYTES = 16_777_216;
/** Other stores have no regions, but a signature needs one. Amazon S3 redirects from this one to the bucket's. */
const DEFAULT_REGION = 'us-east-1';
/** Replacing a shorter string would garble a message, and no real credential is that short. */
const MIN_SECRET_LENGTH = 8;

export class BucketArchive implements Archive {
  readonly #client: S3Client;
  readonly #bucket: string;
  readonly #prefix: string;

  /** `prefix` is empty, or ends with a slash. */
  constructor(bucket: string, prefix: string) {
    this.#bucket = bucket;
    this.#prefix = prefix;
    const { AWS_ENDPOINT_URL, AWS_ENDPOINT_URL_S3 } = process.env;
    ensureHome();
    let region: Promise<string> | undefined;
    this.#client = new S3Client({
      region: () => (region ??= configuredRegion().catch(() => DEFAULT_REGION)),
      followRegionRedirects: true,
      // Other stores rarely have a DNS name for each bucket.
      forcePathStyle: Boolean(AWS_ENDPOINT_URL_S3 || AWS_ENDPOINT_URL),
      // Some of them reject the SDK's default checksums (aws/aws-sdk-js-v3#6810). Our files have their own.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      requestHandler: TIMEOUTS_MS,
    });
    this.#client.middlewareStack.add(
      (next) => async (request) => {
        const result = await next(request);
        const response = result.response as { readonly statusCode: number; body: Readable };
        // A range of a file is left to `read`, which retries it.
        if (response.statusCode !== 206) response.body = await bounded(response.body);
        return result;
      },
      { step: 'deserialize', priority: 'low' },
    );
  }

  async prepare(): Promise<void> {
    const command = new ListObjectsV2Command({ Bucket: this.#bucket, Prefix: this.#prefix, MaxKeys: 1 });
    await this.#explained(() => this.#client.send(command).then(expectListing));
  }

  list(folder: string): Promise<FolderContents> {
    const Prefix = this.#prefix + folder;
    const request = { Bucket: this.#bucket, Prefix, Delimiter: '/' };
    return this.#explained(async () => {
      const [folders, files] = [[] as string[], [] as FolderContents['files'][number][]];
      for await (const page of paginateListObjectsV2({ client: this.#client }, request)) {
        expectListing(page);
        for (const one of page.CommonPrefixes ?? []) folders.push(one.Prefix?.slice(Prefix.length, -1) ?? '');
        for (const { Key = '', Size: size = 0, ETag: tag } of page.Contents ?? [])
          files.push({ name: Key.slice(Prefix.length), size, tag });
      }
      return { folders, files };
    });
  }

  /** A large file is a multipart upload, of which one part of 5 MB is in flight at a time. */
  async put(path: string, Body: Readable): Promise<void> {
    const params = { ...this.#objectAt(path), Body, ContentType: 'application/gzip' };
    await this.#explained(() => new Upload({ client: this.#client, queueSize: 1, params }).done());
  }

  read(path: string, start: number, length: number): Promise<Uint8Array> {
    const request = { ...this.#objectAt(path), Range: `bytes=${start}-${start + length - 1}` };
    return this.#explained(async () => {
      for (let attempt = 1; ; attempt += 1) {
        const { Body } = await this.#client.send(new GetObjectCommand(request));
        try {
          return (await Body?.transformToByteArray()) ?? new Uint8Array();
        } catch (error) {
          if (attempt === READ_ATTEMPTS) throw error;
        }
      }
    });
  }

  async delete(path: string): Promise<void> {
    await this.#explained(() => this.#client.send(new DeleteObjectCommand(this.#objectAt(path))));
  }

  close(): void {
    this.#client.destroy();
  }

  #objectAt(path: string) {
    return { Bucket: this.#bucket, Key: this.#prefix + path };
  }

  /** Replaces the SDK's error with one line that is safe to log. A server may quote the request in its message. */
  async #explained<T>(request: () => Promise<T>): Promise<T> {
    try {
      return await request();
    } catch (error) {
      let text = causeOf(error).replaceAll(/\/\/\S*@/g, '//');
      for (const secret of await this.#secretsFor(error)) text = text.replaceAll(secret, '[redacted]');
      throw new Error(`s3://${this.#bucket}/${this.#prefix}: ${text.split('\n')[0]}`);
    }
  }

  /** Only a response can have them, and the SDK has then cached them, so this doesn't wait for a provider. */
  async #secretsFor(error: unknown): Promise<string[]> {
    const credentials =
      statusOf(error) === undefined ? null : await this.#client.config.credentials().catch(() => null);
    return [credentials?.sessionToken, credentials?.secretAccessKey, credentials?.accessKeyId].filter(
      (secret): secret is string => secret !== undefined && secret.length >= MIN_SECRET_LENGTH,
    );
  }
}

/** The SDK reads a whole response into memory, even one that never ends. */
async function bounded(body: Readable): Promise<Readable> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > MAX_RESPONSE_BYTES) throw new Error('the response is too large to be from an S3 server');
    chunks.push(chunk);
  }
  return Readable.from(chunks, { objectMode: false });
}

/** The SDK takes any status 200 for a success, so a proxy's default page would pass for a bucket that stores every file. */
function expectListing({ Name, KeyCount, IsTruncated }: ListObjectsV2Output): void {
  if ((Name ?? KeyCount ?? IsTruncated) === undefined)
    throw new Error('the response is not a listing of a bucket. Check that AWS_ENDPOINT_URL is an S3 server');
}

/** The SDK looks for ~/.aws on every request, and fails if the user has neither HOME nor an entry in /etc/passwd. */
function ensureHome(): void {
  try {
    homedir();
  } catch {
    process.env.HOME = '/';
  }
}

function configuredRegion(): Promise<string> {
  // The default handler starts loading its settings at once. If one is invalid, that is an unhandled rejection, which stops a node.
  return new S3Client({ requestHandler: TIMEOUTS_MS }).config.region();
}

/** The HTTP status of the response that caused `error`, if there was one. */
function statusOf(error: unknown): number | undefined {
  return (error as Partial<S3ServiceException>).$metadata?.httpStatusCode;
}

function causeOf(error: unknown): string {
  // If a name has several addresses and none accepts the connection, the error itself has no message.
  if (error instanceof AggregateError) return error.errors.map(explain).join(', ');
  if ((error as NodeJS.ErrnoException).code === 'ERR_INVALID_URL')
    return 'the endpoint is not a valid URL. AWS_ENDPOINT_URL must start with http:// or https://';
  const [status, message] = [statusOf(error), explain(error)];
  if (error instanceof S3ServiceException) return `${error.name} (status ${status}): ${message}`;
  return status === undefined ? message : `unexpected response (status ${status}): ${message}`;
}
