/** A cluster's certificates, created and renewed with the CLI. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, setDefaultCACertificates } from 'node:tls';
import { withResource } from '../resources.ts';
import { eventually, type NodeProcess } from './processes.ts';
import { quorate } from './quorate.ts';

const HOST = '127.0.0.1';

/** Runs `quorate`, and throws if it fails. */
export async function operate(...args: readonly string[]): Promise<void> {
  const { code, errors } = await quorate(...args);
  if (code !== 0) throw new Error(`quorate ${args.join(' ')}: ${errors}`);
}

export class Certificates {
  readonly ca: string;
  /** The flags that make a node use these certificates. */
  readonly flags: readonly string[];
  readonly #directory: string;
  readonly #certificate: string;

  private constructor(directory: string) {
    this.#directory = directory;
    this.#certificate = join(directory, `${HOST}.pem`);
    this.ca = join(directory, 'ca.pem');
    const key = join(directory, `${HOST}-key.pem`);
    this.flags = ['--tls-cert', this.#certificate, '--tls-key', key, '--tls-ca', this.ca];
  }

  /** Creates the files, and removes them after `use`. From then on, this process trusts only the new CA. */
  static with<T>(use: (certificates: Certificates) => Promise<T>): Promise<T> {
    return withResource(
      mkdtemp(join(tmpdir(), 'quorate-certs-')),
      (directory) => rm(directory, { recursive: true }),
      async (directory) => {
        const made = new Certificates(directory);
        await operate('certs', '--dir', directory, HOST);
        setDefaultCACertificates([await readFile(made.ca, 'utf8')]);
        return use(made);
      },
    );
  }

  /** Resolves once every node presents the new certificate. */
  async renew(nodes: readonly NodeProcess[]): Promise<void> {
    await operate('certs', '--dir', this.#directory, '--renew', HOST);
    const { serialNumber } = new X509Certificate(await readFile(this.#certificate));
    for (const node of nodes) {
      await eventually(`node ${node.id} presents the new certificate`, async () =>
        (await serialNumberOf(node)) === serialNumber ? true : null,
      );
    }
  }
}

async function serialNumberOf({ url }: NodeProcess): Promise<string> {
  const socket = connect({ host: HOST, port: Number(new URL(url).port) });
  await once(socket, 'secureConnect');
  const { serialNumber } = socket.getPeerCertificate();
  socket.destroy();
  return serialNumber;
}
