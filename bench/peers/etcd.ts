import { join } from 'node:path';
import { freePorts } from '../../spec/cluster/processes.ts';
import { LoadClient } from '../../src/cli/load-client.ts';
import { backOff } from './backoff.ts';
import type { Peer, PeerClient, RunningPeer } from './peer.ts';
import { findProgram, Servers, startOrStop, versionOf } from './servers.ts';

const NODES = 3;

const program = () => findProgram('etcd', 'ETCD');

interface Range {
  readonly kvs?: readonly { readonly mod_revision: string; readonly value: string }[];
}

interface Txn {
  readonly succeeded?: boolean;
  readonly header: { readonly revision: string };
  readonly responses: readonly { readonly response_range?: Range }[];
}

interface Current {
  readonly revision: string;
  readonly value: bigint;
}

const base64 = (text: string) => Buffer.from(text).toString('base64');

const parse = ({ kvs }: Range): Current => ({
  revision: kvs?.[0]?.mod_revision ?? '0',
  value: BigInt(Buffer.from(kvs?.[0]?.value ?? '', 'base64').toString('latin1')),
});

/**
 * Uses the JSON gateway. gRPC would be somewhat less work for etcd, but much more for a Node.js client, and
 * the two share the CPUs.
 */
async function client(url: string): Promise<PeerClient> {
  const http = await LoadClient.open(url);
  const request = async <T>(path: string, body: object): Promise<T> => {
    const answer = await http.post(`/v3/kv/${path}`, JSON.stringify(body));
    if (answer.status !== 200) throw new Error(`etcd returned ${answer.status}: ${answer.body}`);
    return JSON.parse(answer.body);
  };
  // Caches this client's last write to each uncontended counter. For a shared counter, the cache would be stale.
  const own = new Map<string, Current>();
  const shared = new Set<string>();
  return {
    async add(counter, amount) {
      const key = base64(counter);
      // A local, possibly stale read is enough, because the comparison detects a stale value.
      let current = own.get(counter) ?? parse(await request<Range>('range', { key, serializable: true }));
      for (let failures = 1; ; failures++) {
        const value = current.value + BigInt(amount);
        const { succeeded, header, responses } = await request<Txn>('txn', {
          compare: [{ key, target: 'MOD', mod_revision: current.revision }],
          success: [{ request_put: { key, value: base64(String(value)) } }],
          failure: [{ request_range: { key } }],
        });
        if (succeeded) {
          if (!shared.has(counter)) own.set(counter, { revision: header.revision, value });
          return;
        }
        own.delete(counter);
        shared.add(counter);
        current = parse(responses[0]?.response_range ?? {});
        // The failed transaction has returned the latest value, so the first retry needs no pause.
        if (failures > 1) await backOff(failures - 1);
      }
    },
    read: async (counter) => parse(await request<Range>('range', { key: base64(counter) })).value,
    close: () => http.close(),
  };
}

async function start(directory: string): Promise<RunningPeer> {
  const path = await program();
  if (path === null) throw new Error('etcd is not installed');
  const urls = (await freePorts(2 * NODES)).map((port) => `http://127.0.0.1:${port}`);
  const [clientUrls, peerUrls] = [urls.slice(0, NODES), urls.slice(NODES)];
  const cluster = peerUrls.map((url, index) => `node${index}=${url}`).join(',');
  const servers = new Servers(directory);
  return startOrStop(servers, async () => {
    for (const [index, url] of clientUrls.entries()) {
      const name = `node${index}`;
      const peerUrl = peerUrls[index] ?? '';
      await servers.spawn(name, path, [
        ...['--name', name, '--data-dir', join(directory, name), '--log-level', 'warn'],
        ...['--listen-client-urls', url, '--advertise-client-urls', url],
        ...['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl],
        ...['--initial-cluster', cluster],
      ]);
    }
    const connect = (index: number) => client(clientUrls[index % NODES] ?? '');
    for (const index of clientUrls.keys()) {
      await servers.until(`node ${index}`, async () => {
        const one = await connect(index);
        return one.read('ready').finally(() => one.close());
      });
    }
    return { pids: servers.pids, connect, stop: () => servers.stop() };
  });
}

export const etcd: Peer = {
  name: 'etcd, compare-and-swap',
  guarantees:
    'Flushed to disk on 2 of 3 nodes; linearizable reads and writes; available while a majority is connected.',
  version: async () => versionOf(await program()),
  start,
};
