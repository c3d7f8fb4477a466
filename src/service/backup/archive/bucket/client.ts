/** The AWS SDK's client, with what it lacks for backups. The SDK finds the region and the endpoint in its usual places. */
import { hash } from 'node:crypto';
import { homedir } from 'node:os';
import { Readable } from 'node:stream';
import { type PutObjectCommandInput, S3Client } from '@aws-sdk/client-s3';
import type { Clock } from '../../../../base/clock.ts';
import type { Patience } from '../archive.ts';
import { type Connections, connectionsFor } from './connections.ts';
import { AwsCredentials } from './credentials.ts';
import { isTransient, statusOf } from './errors.ts';

/** Far more than a page of a listing, or a range of a file. */
const MAX_RESPONSE_BYTES = 16_777_216;
/** Other stores have no regions, but a signature needs one. Amazon S3 redirects from this one to the bucket's. */
const DEFAULT_REGION = 'us-east-1';
/** The pause between two retries doubles within this range. */
const PAUSE_MS = { min: 250, max: 5_000 };
const UPLOAD_COMMAND = /^(?:PutObject|UploadPart|(?:Create|Complete)MultipartUpload)Command$/;
/** Amazon reserves this suffix for directory buckets, which reject Content-MD5. */
const DIRECTORY_BUCKET = '--x-s3';

export class BucketClient {
  readonly sdk: S3Client;
  readonly #credentials: AwsCredentials;
  readonly #patience: Patience;
  readonly #clock: Clock;
  readonly #onRetry: (error: unknown, key: string) => void;
  readonly #closing = new AbortController();
  #hasResponded = false;

  /** Throws if an environment variable is invalid. `onRetry` is called once for each request that has to wait. */
  constructor(patience: Patience, clock: Clock, onRetry: (error: unknown, key: string) => void) {
    const { AWS_ENDPOINT_URL, AWS_ENDPOINT_URL_S3 } = process.env;
    ensureHome();
    const connections = connectionsFor(process.env);
    this.#patience = patience;
    this.#clock = clock;
    this.#onRetry = onRetry;
    this.#credentials = new AwsCredentials(connections, clock);
    let region: Promise<string> | undefined;
    this.sdk = new S3Client({
      region: () => (region ??= configuredRegion(connections).catch(() => DEFAULT_REGION)),
      followRegionRedirects: true,
      // Other stores rarely have a DNS name for each bucket.
      forcePathStyle: Boolean(AWS_ENDPOINT_URL_S3 || AWS_ENDPOINT_URL),
      // Some of them reject the SDK's default checksums (aws/aws-sdk-js-v3#6810), but all know Content-MD5.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      requestHandler: connections,
      credentials: this.#credentials.provide,
    });
    this.sdk.middlewareStack.add(
      (next, { commandName = '' }) =>
        (request) => {
          const input = withDigest(request.input as PutObjectCommandInput & { Prefix?: string });
          const key = input.Key ?? input.Prefix ?? '';
          return this.#retried(() => next({ ...request, input }), UPLOAD_COMMAND.test(commandName), key);
        },
      { step: 'initialize', priority: 'high' },
    );
    this.sdk.middlewareStack.add(
      (next) => async (request) => {
        const result = await next(request);
        this.#hasResponded = true;
        const response = result.response as { body: Readable };
        response.body = await downloaded(response.body);
        return result;
      },
      { step: 'deserialize', priority: 'low' },
    );
  }

  /** The credentials in use, which a server may quote in an error. */
  get secrets(): (string | undefined)[] {
    const { sessionToken, secretAccessKey, accessKeyId } = this.#credentials.identity ?? {};
    return [sessionToken, secretAccessKey, accessKeyId];
  }

  close(): void {
    this.#closing.abort();
    this.sdk.destroy();
  }

  /** The SDK's own three attempts are over within a second. Every request of an archive is safe to repeat. */
  async #retried<T>(send: () => Promise<T>, isUpload: boolean, key: string): Promise<T> {
    const { first, upload, other } = this.#patience;
    const began = this.#clock.monotonic();
    for (let retries = 0; ; retries += 1) {
      try {
        return await this.#withCurrentCredentials(send);
      } catch (error) {
        const patience = !this.#hasResponded ? first : isUpload ? upload : other;
        const left = began + patience - this.#clock.monotonic();
        if (left <= 0 || !isTransient(error) || this.#closing.signal.aborted) throw error;
        if (retries === 0) this.#onRetry(error, key);
        const delay = Math.min(PAUSE_MS.min * 2 ** retries, PAUSE_MS.max) * (1 - Math.random() / 2);
        await this.#clock.pause(Math.min(delay, left), { signal: this.#closing.signal });
      }
    }
  }

  /** A key that was revoked or has expired gets the status 403 or 400, and its successor may already be in the file. */
  async #withCurrentCredentials<T>(send: () => Promise<T>): Promise<T> {
    await this.sdk.config.credentials();
    const before = this.secrets.join();
    try {
      return await send();
    } catch (error) {
      if (![400, 401, 403].includes(statusOf(error) ?? 0)) throw error;
      await this.#credentials.reload();
      if (this.secrets.join() === before) throw error;
      return send();
    }
  }
}

/** A bucket with Object Lock rejects a file or a part that has no digest. */
function withDigest<Input extends PutObjectCommandInput>(input: Input): Input {
  if (!(input.Body instanceof Uint8Array) || input.Bucket?.endsWith(DIRECTORY_BUCKET)) return input;
  return { ...input, ContentMD5: hash('md5', input.Body, 'base64') };
}

/** Makes the download part of the request, so that one that breaks off is retried. The SDK would also read an endless one into memory. */
async function downloaded(body: Readable): Promise<Readable> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > MAX_RESPONSE_BYTES) throw new Error('the response is too large to be from an S3 server');
    chunks.push(chunk);
  }
  return Readable.from(chunks, { objectMode: false });
}

/** The SDK looks for ~/.aws on every request, and fails if the user has neither HOME nor an entry in /etc/passwd. */
function ensureHome(): void {
  try {
    homedir();
  } catch {
    process.env.HOME = '/';
  }
}

function configuredRegion(requestHandler: Connections): Promise<string> {
  // The default handler starts loading its settings at once. If one is invalid, that is an unhandled rejection, which stops a node.
  return new S3Client({ requestHandler }).config.region();
}
