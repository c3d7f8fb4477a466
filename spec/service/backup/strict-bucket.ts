/**
 * A stand-in for Amazon S3 on loopback. SeaweedFS stores the files and their versions, and this server in front of it enforces the
 * rules that SeaweedFS doesn't. Each rule names its page, in the Amazon S3 User Guide (https://docs.aws.amazon.com/AmazonS3/latest/userguide/)
 * or, for `API_…`, in the API Reference.
 */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import {
  createServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  request,
  type ServerResponse,
} from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { S3 } from '@aws-sdk/client-s3';
import type { ExecutionContext } from 'ava';
import type { KeyPair } from '../../../src/app/cli/certificates.ts';
import { CREDENTIALS, type S3Server, useEnvironment } from '../../../testbed/bucket.ts';

export interface Call {
  readonly method: string;
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** The permission that it needs. */
  readonly action: string;
  readonly accessKeyId: string;
}

export interface Reply {
  readonly status: number;
  readonly headers?: IncomingHttpHeaders;
  readonly body: Buffer | string;
}

export function failure(status: number, code: string, message = code): Reply {
  return { status, body: `<Error><Code>${code}</Code><Message>${message}</Message></Error>` };
}

/** optimizing-performance-design-patterns.html: while S3 scales, requests get 503 for a time. */
export const SLOW_DOWN = failure(503, 'SlowDown', 'Please reduce your request rate.');

/** API_GetObject, API_ListObjectVersions and mpuoverview.html: versions and aborts have permissions of their own. */
function actionOf(method: string, key: string, query: URLSearchParams): string {
  if (query.has('versions')) return 's3:ListBucketVersions';
  if (query.has('versioning')) return 's3:GetBucketVersioning';
  if (query.has('lifecycle')) return 's3:GetLifecycleConfiguration';
  if (key === '') return 's3:ListBucket';
  const version = query.has('versionId') ? 'Version' : '';
  if (method === 'GET') return `s3:GetObject${version}`;
  if (method !== 'DELETE') return 's3:PutObject';
  return query.has('uploadId') ? 's3:AbortMultipartUpload' : `s3:DeleteObject${version}`;
}

let buckets = 0;

export class StrictBucket {
  /** With a default retention period of Object Lock. */
  isLocked = false;
  /** Encrypted with a customer-managed key. */
  hasKmsKey = false;
  /** Responds to a delete like Google Cloud Storage. */
  isGoogle = false;
  /** The actions that the credentials allow, or null for all. */
  allowed: readonly string[] | null = null;
  /** The `<Rule>` elements of its lifecycle configuration. */
  lifecycle: string | null = null;
  /** The keys that are in Glacier. */
  readonly archived = new Set<string>();
  /** Responds in place of the store, or breaks off the store's response: 'cut' halfway, and 'lost' before it begins. */
  intercept: (call: Call) => Reply | 'cut' | 'lost' | undefined = () => undefined;
  readonly calls: Call[] = [];
  readonly name = `strict-${buckets++}`;
  readonly location = `s3://${this.name}`;
  /** Goes straight to SeaweedFS. */
  readonly admin: S3;
  endpoint = '';
  readonly #store: string;

  private constructor(store: string) {
    this.#store = store;
    this.admin = new S3({
      endpoint: store,
      credentials: CREDENTIALS,
      region: 'us-east-1',
      forcePathStyle: true,
      requestChecksumCalculation: 'WHEN_REQUIRED',
    });
  }

  /** Creates an empty bucket, and points this process and its children at it. */
  static async start(
    t: ExecutionContext,
    store: S3Server,
    { isVersioned = false, tls = null as KeyPair | null } = {},
  ) {
    useEnvironment(store.environment);
    const bucket = new StrictBucket(store.environment.AWS_ENDPOINT_URL as string);
    const { admin, name: Bucket } = bucket;
    await admin.createBucket({ Bucket });
    if (isVersioned)
      await admin.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    // The first upload to a new bucket can take over 10 s while SeaweedFS is starting.
    await admin.putObject({ Bucket, Key: 'ready', Body: 'yes' });
    await bucket.expire('ready');
    const serve = (incoming: IncomingMessage, response: ServerResponse) =>
      bucket.#serve(incoming, response).catch(() => response.destroy());
    const server =
      tls === null ? createServer(serve) : createTlsServer({ key: tls.key, cert: tls.certificate }, serve);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    bucket.endpoint = `${tls === null ? 'http' : 'https'}://127.0.0.1:${(server.address() as AddressInfo).port}`;
    useEnvironment({ AWS_ENDPOINT_URL: bucket.endpoint });
    t.teardown(() => {
      server.close().closeAllConnections();
      admin.destroy();
    });
    return bucket;
  }

  /** Removes a key's versions for good, as a lifecycle rule does. Its delete markers follow later (intro-lifecycle-rules.html). */
  async expire(Key: string, { withMarkers = false } = {}): Promise<void> {
    const { Versions = [], DeleteMarkers = [] } = await this.admin.listObjectVersions({
      Bucket: this.name,
      Prefix: Key,
    });
    for (const { VersionId } of [...Versions, ...(withMarkers ? DeleteMarkers : [])])
      await this.admin.deleteObject({ Bucket: this.name, Key, VersionId });
  }

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', headers } = incoming;
    const { pathname, search, searchParams: query } = new URL(incoming.url ?? '', this.#store);
    const key = decodeURIComponent(pathname.split('/').slice(2).join('/'));
    const accessKeyId = /Credential=([^/]*)/.exec(headers.authorization ?? '')?.[1] ?? '';
    const call = {
      method,
      key,
      query,
      headers,
      accessKeyId,
      action: actionOf(method, key, query),
      body: await buffer(incoming),
    };
    this.calls.push(call);
    const fault = this.intercept(call);
    const reply =
      (typeof fault === 'string' ? undefined : fault) ??
      this.#denial(call) ??
      (await this.#ruling(call)) ??
      (await this.#forward(call, pathname + search));
    if (fault === 'lost') return void response.destroy();
    const body = Buffer.from(reply.body);
    const { 'transfer-encoding': _, ...kept } = reply.headers ?? {};
    response.writeHead(reply.status, { ...kept, 'content-length': body.length });
    if (fault === 'cut') response.write(body.subarray(0, body.length / 2), () => response.destroy());
    else response.end(body);
  }

  #denial({ action, query }: Call): Reply | undefined {
    const needed = [action];
    // UsingKMSEncryption.html and mpuoverview.html: an upload needs a data key, and a download or a multipart upload needs to decrypt.
    if (this.hasKmsKey && action === 's3:PutObject') needed.push('kms:GenerateDataKey');
    if (
      this.hasKmsKey &&
      (action.startsWith('s3:GetObject') || (action === 's3:PutObject' && query.has('uploadId')))
    )
      needed.push('kms:Decrypt');
    const missing = needed.find((one) => this.allowed?.includes(one) === false);
    return missing === undefined
      ? undefined
      : failure(403, 'AccessDenied', `User is not authorized to perform: ${missing}`);
  }

  async #ruling({ method, key, headers, body, action }: Call): Promise<Reply | undefined> {
    const digest = headers['content-md5'];
    // API_PutObject and API_UploadPart: a digest must match.
    if (digest !== undefined && digest !== hash('md5', body, 'base64')) return failure(400, 'BadDigest');
    // object-lock-overview.html and API_PutObject: with a retention period, an upload needs Content-MD5 or a checksum.
    if (this.isLocked && method === 'PUT' && !(digest || headers['x-amz-sdk-checksum-algorithm']))
      return failure(400, 'InvalidRequest', 'Content-MD5 OR x-amz-checksum- HTTP header is required');
    // archived-objects.html and API_GetObject: an archived file can't be read until it has been restored.
    if (method === 'GET' && this.archived.has(key)) return failure(403, 'InvalidObjectState');
    // API_GetBucketLifecycleConfiguration
    if (action === 's3:GetLifecycleConfiguration')
      return this.lifecycle === null
        ? failure(404, 'NoSuchLifecycleConfiguration')
        : { status: 200, body: `<LifecycleConfiguration>${this.lifecycle}</LifecycleConfiguration>` };
    // https://cloud.google.com/storage/docs/xml-api/delete-object
    if (this.isGoogle && action === 's3:DeleteObject')
      return this.admin.headObject({ Bucket: this.name, Key: key }).then(
        () => undefined,
        () => failure(404, 'NoSuchKey'),
      );
    return undefined;
  }

  /** The headers stay as they are, including Host, so SeaweedFS checks the signature. */
  async #forward({ method, key, headers, body }: Call, path: string): Promise<Reply> {
    const outgoing = request(this.#store + path, { method, headers, agent: false }).end(body);
    const [incoming] = (await once(outgoing, 'response')) as [IncomingMessage];
    const content = await buffer(incoming);
    const withClass = (entry: string, name: string) =>
      this.archived.has(name) ? entry.replace(/STANDARD$/, 'GLACIER') : entry;
    return {
      status: incoming.statusCode ?? 500,
      headers: incoming.headers,
      body:
        key === ''
          ? `${content}`.replaceAll(/<Key>([^<]*)<\/Key>(?:(?!<Key>).)*?<StorageClass>STANDARD/gs, withClass)
          : content,
    };
  }
}
