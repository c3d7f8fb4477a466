/** A policy file that all nodes of a cluster share. */
import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { withResource } from '../resources.ts';
import { eventually, type NodeProcess } from './processes.ts';

export class PolicyFile {
  /** The flags that make a node load this file. */
  readonly flags: readonly string[];
  readonly #path: string;

  private constructor(path: string) {
    this.#path = path;
    this.flags = ['--policies', path];
  }

  /** Creates the file with these policies by name, and removes it after `use`. */
  static with<T>(policies: object, use: (file: PolicyFile) => Promise<T>): Promise<T> {
    return withResource(
      mkdtemp(join(tmpdir(), 'quorate-policies-')),
      (directory) => rm(directory, { recursive: true }),
      async (directory) => {
        const file = new PolicyFile(join(directory, 'policies.yaml'));
        await file.publish(policies, []);
        return use(file);
      },
    );
  }

  /** Replaces the policies with different ones, and resolves once all `nodes` have loaded them. */
  async publish(policies: object, nodes: readonly NodeProcess[]): Promise<void> {
    const before = await Promise.all(nodes.map(digestAt));
    await writeFile(`${this.#path}.new`, JSON.stringify({ policies }));
    await rename(`${this.#path}.new`, this.#path);
    for (const node of nodes) {
      await eventually(`node ${node.id} has reloaded its policies`, async () =>
        before.includes(await digestAt(node)) ? null : true,
      );
    }
  }
}

async function digestAt(node: NodeProcess): Promise<string> {
  return JSON.parse((await node.request('GET', '/status')).body).policies;
}
