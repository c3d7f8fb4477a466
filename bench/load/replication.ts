/** What replication has cost a cluster so far. Both figures are running totals, and work for earlier versions too. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { findProgram } from '../peers/servers.ts';
import type { RunningQuorate } from './quorate.ts';

/** The votes of the current term. A local read names the leader's commit point, and the token ends with its slot. */
export async function votesOf(running: RunningQuorate): Promise<{ term: string; votes: number }> {
  const { leader } = await running.roles();
  const { headers } = await leader.request('GET', '/counter/unused/value');
  const [, term = '', slot = 0] = /^(.*)-[a-p](\d+)$/.exec(headers.get('counter-slot') ?? '') ?? [];
  return { term, votes: Number(slot) };
}

/** The bytes sent on the open TCP connections whose ends both belong to `pids`. It is 0 without `ss`, which is part of iproute2. */
export async function bytesBetween(pids: readonly number[]): Promise<number> {
  const ss = await findProgram('ss');
  if (ss === null) return 0;
  const { stdout } = await promisify(execFile)(ss, ['-tinpOH'], { maxBuffer: 2 ** 26 });
  const sockets = stdout
    .split('\n')
    .filter((line) => pids.includes(Number(/pid=(\d+)/.exec(line)?.[1])))
    .map((line) => {
      const [, , , local, remote] = line.split(/\s+/);
      return { local, remote, sent: Number(/bytes_sent:(\d+)/.exec(line)?.[1] ?? 0) };
    });
  return sockets
    .filter((one) => sockets.some(({ local, remote }) => local === one.remote && remote === one.local))
    .reduce((sum, { sent }) => sum + sent, 0);
}
