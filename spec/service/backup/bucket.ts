/** A real S3 server, by default on loopback: SeaweedFS, whose program is `weed`. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { eventually, freePorts } from '../../cluster/processes.ts';

export const hasSeaweedFs = spawnSync('weed', ['version']).status === 0;

const CREDENTIALS = { accessKeyId: 'example-access-key', secretAccessKey: 'example-secret-key' };
const PORTS = ['master.port', 'volume.port', 'filer.port', 's3.port'].flatMap((flag) => [
  flag,
  `${flag}.grpc`,
]);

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
    const credentials = [{ accessKey: CREDENTIALS.accessKeyId, secretKey: CREDENTIALS.secretAccessKey }];
    const identities = [{ name: 'test', credentials, actions: ['Admin', 'Read', 'List', 'Write'] }];
    await writeFile(join(directory, 's3.json'), JSON.stringify({ identities }));
    const ports = await freePorts(PORTS.length);
    const flags = [
      ...PORTS.map((flag, at) => `-${flag}=${ports[at]}`),
      ...[`-ip=${host}`, `-ip.bind=${host}`, '-dir=.', '-s3', '-s3.config=s3.json', '-s3.port.iceberg=0'],
      ...['-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock', '-master.electionTimeout=200ms'],
      ...['-master.volumeSizeLimitMB=256', '-volume.max=32', '-volume.minFreeSpace=0'],
    ];
    const child = spawn('weed', ['server', ...flags], { cwd: directory, stdio: 'ignore' });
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
