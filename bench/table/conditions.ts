/** What a row can set up before it runs (`prepare`), and what can run beside it (`beside`). */
import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { DATA_FILE } from '../../src/consensus/store/lmdb-store.ts';
import { KeySpaceLoad, PIPELINE } from '../load/key-space.ts';
import { succeed } from '../load/quorate.ts';
import { forEach, MAX } from '../load/requests.ts';
import { RespClient } from '../peers/resp.ts';
import type { Driver, Subject } from './row.ts';

const DAY = 86_400_000;

/** Gives every counter 24 closed months, 31 closed days, a subscription, and four grants with different expiries. */
export function ageByTwoYears({ running, keys }: Subject): Promise<void> {
  const now = new Date();
  const [year, month, day] = [now.getUTCFullYear(), now.getUTCMonth(), now.getUTCDate()];
  const lines = [{ plan: 'pro', included: '250000', credited: '0', over: '0' }];
  const closed = (unit: string, length: number, startOf: (at: number) => number) =>
    Array.from({ length }, (_, at) => ({
      calendar: `${unit}/1/UTC`,
      used: unit === 'month' ? '250000' : '8000',
      startedAt: startOf(at - length),
      resetsAt: startOf(at - length + 1),
      // A period has a tag once a hold has used it.
      tag: 2 ** 51 + startOf(at - length) + length,
      history: { periods: 31, status: 'ended' },
      ...(unit === 'month' && { ledger: { allowance: `${MAX}`, waived: '0', lines } }),
    }));
  const limits = [
    ...closed('month', 24, (at) => Date.UTC(year, month + at)),
    ...closed('day', 31, (at) => Date.UTC(year, month, day + at)),
  ];
  return forEach(running, keys.size, async (client, at) => {
    const name = keys.name(at);
    await succeed(client.post('/import', JSON.stringify({ counters: [{ name, value: '0', limits }] })));
    await succeed(client.put(`/counter/${name}/plan`, '{"plan": "pro"}'));
    for (const days of [90, 180, 270, 360]) {
      const expires = new Date(now.getTime() + days * DAY).toISOString();
      await succeed(client.put(`/counter/${name}/credits/${days}?expires=${expires}`, '1000'));
    }
  });
}

/** Gives the first counter `--limit` idempotency keys, and 3 live holds for every 100 of them. */
export async function addEntries({ name, running, keys, clients, limit, report }: Subject): Promise<void> {
  const { address } = await running.respAtLeader();
  let left = limit;
  const add = async () => {
    const connection = await RespClient.open(address);
    while (left > 0) {
      const length = Math.min(PIPELINE, left);
      left -= length;
      await connection.send(Array.from({ length }, () => `INCREX ${keys.name(0)} IDMP ${randomUUID()}`));
    }
    connection.close();
  };
  await Promise.all(Array.from({ length: clients }, add));
  keys.acknowledge(limit);
  const { cluster } = running;
  const sizes = cluster.nodes.map((node) => statSync(join(cluster.home(node), DATA_FILE)).size);
  report.figure(`${name}: data file per key`, Math.max(...sizes) / limit, 'bytes');
  const holds = Math.ceil(limit * 0.03);
  await forEach(running, holds, (client, at) => {
    // The TTLs outlast the run, and vary from 1 to 24 hours so that the counter has many hold groups.
    const ttl = Math.round(3_600 * (1 + (23 * at) / holds));
    return succeed(client.put(`/counter/${keys.name(0)}/holds/${at}?max=${MAX}&ttl=${ttl}s`, '1'));
  });
}

const TICK_MS = 200;
/** The paths that an open dashboard polls, with their intervals in ticks. A real browser would compete for the CPU. */
const POLLS = { '/dashboard/nodes': 1, '/dashboard/counters?limit=20': 5, '/dashboard/top': 15 };

export const openDashboard: Driver = (subject) =>
  KeySpaceLoad.open({ ...subject, clients: 1, isRead: true }, async () => {
    const client = subject.running.http(subject.running.node(0));
    let tick = 0;
    const poll = async () => {
      for (const [path, every] of Object.entries(POLLS))
        if (tick % every === 0) await succeed(client.get(path));
      tick += 1;
    };
    return { send: () => Promise.all([poll(), pause(TICK_MS)]), close: () => client.close() };
  });

/**
 * One client per node sends a script that never ends, back to back. It first increments one of the row's counters,
 * so their sum also shows that it was rolled back.
 */
export function runaway(loop: string): Driver {
  const source = `redis.call('INCR', KEYS[1]) ${loop}`;
  return ({ running, ...subject }) =>
    KeySpaceLoad.open({ ...subject, clients: running.cluster.nodes.length, isRead: true }, async (index) => {
      const client = new Redis(running.respAddress(index));
      const send = () =>
        client.eval(source, 1, subject.keys.name(0)).catch((error: Error) => {
          // Any other error would mean that the script didn't run.
          if (!/time|memory/.test(error.message)) throw error;
        });
      return { send, close: () => client.disconnect() };
    });
}
