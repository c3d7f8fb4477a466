/** A real S3 server, by default on loopback: SeaweedFS, whose program is `weed`. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { eventually, freePorts } from './cluster/processes.ts';

export const hasSeaweedFs = spawnSync('weed', ['version']).status === 0;

export const CREDENTIALS = { accessKeyId: 'example-access-key', secretAccessKey: 'example-secret-key' };
/** The server accepts these too. */
export const ROTATED = { accessKeyId: 'example-rotated-key', secretAccessKey: 'example-rotated-secret' };
const PORTS = ['master.port', 'volume.port', 'filer.port', 's3.port'].flatMap((flag) => [
  flag,
  `${flag}.grpc`,
]);

/** Replaces the variables that a bucket's client reads, so that none of this machine's keys, profiles or proxies apply. */
export function useEnvironment(variables: Readonly<Record<string, string>>): void {
  for (const name of Object.keys(process.env))
    if (/^(?:AWS_|(?:https?|no)_proxy$)/i.test(name)) delete process.env[name];
  const defaults = {
    AWS_ACCESS_KEY_ID: CREDENTIALS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: CREDENTIALS.secretAccessKey,
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  Object.assign(process.env, defaults, variables);
}

export class S3Server {
  /** The variables that make the AWS SDK use this server. */
  readonly environment: Readonly<Record<string, string>>;
  readonly #child: ChildProcess;
  readonly #directory: string;

  private constructor(child: ChildProcess, directory: string, host: string, port: number) {
    this.#child = child;
    this.#directory = directory;
    this.environment = {
      AWS_ENDPOINT_URL: `http://${host}:${port}`,
      AWS_ACCESS_KEY_ID: CREDENTIALS.accessKeyId,
      AWS_SECRET_ACCESS_KEY: CREDENTIALS.secretAccessKey,
      // Without a region, the SDK would ask the instance metadata service, which is not on loopback.
      AWS_EC2_METADATA_DISABLED: 'true',
    };
  }

  /** Resolves once the server stores objects in `bucket`. */
  static async start(bucket: string, host = '127.0.0.1'): Promise<S3Server> {
    const directory = await mkdtemp(join(tmpdir(), 'quorate-s3-'));
    const credentials = [CREDENTIALS, ROTATED].map((one) => ({
      accessKey: one.accessKeyId,
      secretKey: one.secretAccessKey,
    }));
    const identities = [{ name: 'test', credentials, actions: ['Admin', 'Read', 'List', 'Write'] }];
    await writeFile(join(directory, 's3.json'), JSON.stringify({ identities }));
    const ports = await freePorts(PORTS.length);
    const flags = [
      ...PORTS.map((flag, at) => `-${flag}=${ports[at]}`),
      ...[`-ip=${host}`, `-ip.bind=${host}`, '-dir=.', '-s3', '-s3.config=s3.json', '-s3.port.iceberg=0'],
      ...['-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock', '-master.electionTimeout=200ms'],
      ...['-master.volumeSizeLimitMB=256', '-volume.max=32', '-volume.minFreeSpace=0'],
    ];
    // By default, each bucket takes seven volumes.
    const env = { ...process.env, WEED_MASTER_VOLUME_GROWTH_COPY_1: '1' };
    const child = spawn('weed', ['server', ...flags], { cwd: directory, env, stdio: 'ignore' });
    const server = new S3Server(child, directory, host, ports[PORTS.indexOf('s3.port')] as number);
    const endpoint = server.environment.AWS_ENDPOINT_URL as string;
    const client = new S3Client({
      endpoint,
      credentials: CREDENTIALS,
      region: 'us-east-1',
      forcePathStyle: true,
    });
    try {
      await eventually('the S3 server stores an object', async () => {
        await client.send(new CreateBucketCommand({ Bucket: bucket })).catch(() => {});
        return client
          .send(new PutObjectCommand({ Bucket: bucket, Key: 'ready', Body: 'yes' }))
          .catch(() => null);
      });
    } catch (error) {
      await server.stop();
      throw error;
    } finally {
      client.destroy();
    }
    return server;
  }

  /** A frozen server accepts connections, but never responds. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.kill(signal);
  }

  async stop(): Promise<void> {
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'exit');
    await rm(this.#directory, { recursive: true, force: true });
  }
}
