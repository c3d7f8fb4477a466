/** What the parts of `backup` have in common. */
import { randomUUID } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hasSeaweedFs, S3Server } from '../../testbed/bucket.ts';
import { metricsAt } from '../../testbed/cluster/metrics.ts';
import { withResource } from '../../testbed/resources.ts';
import type { Bench } from '../benches/bench.ts';
import { type KeySpace, KeySpaceLoad } from '../load/key-space.ts';
import { type RunningQuorate, succeed } from '../load/quorate.ts';
import { keyHeader } from '../load/requests.ts';

export type Part = Pick<Bench, 'duration' | 'run'>;

export const BUCKET = 'backups';
export const MB = 1e6;
export const CUSTOMERS = 1_000;
/** The nodes' default interval, in seconds. */
export const MINUTE = 60;

/** `interval` is in seconds. */
export function backupFlags(location: string, interval: number): string[] {
  return ['--backup', location, '--backup-interval', `${Math.round(interval * 1_000)}ms`];
}

export function withDirectory<T>(use: (directory: string) => Promise<T>): Promise<T> {
  const remove = (directory: string) => rm(directory, { recursive: true });
  return withResource(mkdtemp(join(tmpdir(), 'backups-')), remove, use);
}

/** Passes `use` null if SeaweedFS isn't installed. Otherwise, this process and its children can reach the bucket meanwhile. */
export function withBucket(use: (bucket: S3Server | null) => Promise<void>): Promise<void> {
  if (!hasSeaweedFs) return use(null);
  // The user's own profile or endpoint could take precedence, and send the files to their account.
  for (const name of Object.keys(process.env))
    if (/^(?:AWS_|https?_proxy$)/i.test(name)) delete process.env[name];
  const stop = (bucket: S3Server) => bucket.stop();
  return withResource(S3Server.start(BUCKET), stop, (bucket) => {
    Object.assign(process.env, bucket.environment);
    return use(bucket);
  });
}

/** Increments over HTTP, spread across the nodes. If `isKeyed` is set, each has a new idempotency key. */
export function writes(running: RunningQuorate, keys: KeySpace, seed: number, isKeyed: boolean) {
  return KeySpaceLoad.open({ keys, seed }, async (index) => {
    const client = running.http(running.node(index));
    const send = ([name]: readonly string[]) =>
      succeed(client.post(`/counter/${name}`, '1', isKeyed ? keyHeader(randomUUID()) : ''));
    return { send, close: () => client.close() };
  });
}

/** A metric's value at each node. Throws if one lacks it, because a default of 0 would meet every target. */
export function metricOfEach({ cluster }: RunningQuorate, name: string): Promise<number[]> {
  return Promise.all(
    cluster.nodes.map(async ({ id, url }) => {
      const value = (await metricsAt(url))(name);
      if (value === undefined) throw new Error(`node ${id} has no metric ${name}`);
      return value;
    }),
  );
}
