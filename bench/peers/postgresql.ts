import { randomUUID } from 'node:crypto';
import { chown, readdir, readFile, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import postgres from 'postgres';
import { freePorts } from '../../testbed/cluster/processes.ts';
import { Distance } from '../load/distance.ts';
import type { Peer, PeerClient, SummingPeer } from './peer.ts';
import { findProgram, run, Servers, type SpawnOptions, startOrStop, versionOf } from './servers.ts';

const DEBIAN = '/usr/lib/postgresql';
const STANDBYS = ['standby1', 'standby2'];
/** Enough for well over 64 clients. The standbys must allow as many as the primary. */
const CONNECTIONS = 300;

const connection = (port: number, max = 1) =>
  postgres({
    host: '127.0.0.1',
    port,
    username: 'postgres',
    database: 'postgres',
    max,
    fetch_types: false,
    // The server sends every client a notice when it shuts down.
    onnotice: () => {},
  });

async function program(): Promise<string | null> {
  const versions = await readdir(DEBIAN).catch(() => []);
  const newestFirst = versions.sort((one, other) => Number(other) - Number(one));
  const directories = newestFirst.map((version) => join(DEBIAN, version, 'bin'));
  return findProgram('postgres', 'POSTGRES', directories);
}

/** PostgreSQL refuses to run as root. */
async function unprivileged(): Promise<SpawnOptions> {
  if (process.getuid?.() !== 0) return {};
  const users = (await readFile('/etc/passwd', 'utf8')).split('\n').map((line) => line.split(':'));
  const user = users.find(([name]) => name === 'postgres') ?? users.find(([name]) => name === 'nobody');
  if (user === undefined) throw new Error('PostgreSQL needs a user other than root');
  return { uid: Number(user[2]), gid: Number(user[3]) };
}

/** A daily and a monthly limit, credits, and a row per key. Each step is one function call, and so one transaction. */
const BILLING = `
  CREATE TABLE accounts (
    name text PRIMARY KEY, value bigint DEFAULT 0, held bigint DEFAULT 0, credits bigint DEFAULT 1000,
    day date DEFAULT current_date, daily bigint DEFAULT 0, monthly bigint DEFAULT 0
  ) WITH (fillfactor = 50);
  CREATE TABLE keys (name text, id uuid, amount bigint, is_held boolean, created timestamptz DEFAULT now(), PRIMARY KEY (name, id));
  CREATE FUNCTION book(who text, counted bigint, reserved bigint) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    UPDATE accounts SET value = value + counted, held = held + reserved, day = current_date,
      daily = counted + CASE WHEN day = current_date THEN daily ELSE 0 END,
      monthly = counted + CASE WHEN day >= date_trunc('month', current_date) THEN monthly ELSE 0 END
    WHERE name = who AND greatest(daily, monthly - credits) + held + counted + reserved <= 1000000000;
    IF NOT FOUND THEN INSERT INTO accounts AS a (name, value, held) VALUES (who, counted, reserved)
      ON CONFLICT (name) DO UPDATE SET value = a.value + counted, held = a.held + reserved; END IF;
  END $$;
  CREATE FUNCTION charge(who text, key uuid, cost bigint, holds boolean) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO keys VALUES (who, key, cost, holds) ON CONFLICT DO NOTHING;
    IF FOUND THEN PERFORM book(who, CASE WHEN holds THEN 0 ELSE cost END, CASE WHEN holds THEN cost ELSE 0 END); END IF;
  END $$;
  CREATE FUNCTION settle(who text, key uuid, cost bigint) RETURNS void LANGUAGE plpgsql AS $$ DECLARE reserved bigint; BEGIN
    UPDATE keys SET is_held = false WHERE name = who AND id = key AND is_held RETURNING amount INTO reserved;
    IF FOUND THEN PERFORM book(who, cost, -reserved); END IF;
  END $$`;

type Sql = ReturnType<typeof connection>;
type Add = (sql: Sql, name: string, amount: number) => Promise<unknown>;

const increment: Add = async (sql, name, amount) => {
  const { count } = await sql`UPDATE counters SET value = value + ${amount} WHERE name = ${name}`;
  if (count > 0) return;
  await sql`
    INSERT INTO counters VALUES (${name}, ${amount})
    ON CONFLICT (name) DO UPDATE SET value = counters.value + excluded.value`;
};

/** The counterparts of our client's methods. */
const CALLS = {
  add: (sql, name, amount) => sql`SELECT charge(${name}, ${randomUUID()}, ${amount}, false)`,
  async withHold(sql, name, amount) {
    const id = randomUUID();
    await sql`SELECT charge(${name}, ${id}, ${amount}, true)`;
    await sql`SELECT settle(${name}, ${id}, ${amount})`;
  },
  async withHolds(sql, name, amount) {
    const [id, member] = [randomUUID(), `member:${name}`];
    await sql`SELECT charge(${name}, ${id}, ${amount}, true), charge(${member}, ${id}, ${amount}, true)`;
    await sql`SELECT settle(${name}, ${id}, ${amount}), settle(${member}, ${id}, ${amount})`;
  },
} satisfies Record<string, Add>;

function client(port: number, add: Add): PeerClient {
  // The library names a statement by its text, and prepares it once per connection.
  const sql = connection(port);
  return {
    add: (counter, amount) => add(sql, counter, amount),
    async read(counter) {
      const [row] = await sql<{ value: string }[]>`SELECT value FROM counters WHERE name = ${counter}`;
      return BigInt(row?.value ?? 0);
    },
    close: () => sql.end(),
  };
}

async function sumAt(port: number, prefix: string): Promise<bigint> {
  const sql = connection(port);
  try {
    const [row] = await sql<{ sum: string | null }[]>`
      SELECT sum(value) FROM (TABLE counters UNION ALL SELECT name, value FROM accounts) AS every
      WHERE starts_with(name, ${prefix})`;
    return BigInt(row?.sum ?? 0);
  } finally {
    await sql.end();
  }
}

async function start(directory: string, add: Add, roundTrip?: number): Promise<SummingPeer> {
  const path = await program();
  if (path === null) throw new Error('PostgreSQL is not installed');
  // The tools are next to the real binary, not next to a symlink to it.
  const tools = dirname(await realpath(path));
  const tool = (name: string) => join(tools, name);
  const user = await unprivileged();
  if (user.uid !== undefined && user.gid !== undefined) await chown(directory, user.uid, user.gid);
  const at = { ...user, cwd: directory };
  const ports = await freePorts(1 + STANDBYS.length);
  const port = ports[0] ?? 0;
  // SIGQUIT means immediate shutdown, which still waits for all child processes.
  const servers = new Servers(directory, 'SIGQUIT');

  const serve = (name: string, own: number, settings: Record<string, string>) =>
    servers.spawn(
      name,
      path,
      [
        ...['-D', join(directory, name), '-p', String(own)],
        ...Object.entries({
          cluster_name: name,
          listen_addresses: '127.0.0.1',
          unix_socket_directories: '',
          max_connections: String(CONNECTIONS),
          ...settings,
        }).flatMap(([key, value]) => ['-c', `${key}=${value}`]),
      ],
      user,
    );

  const distance = roundTrip === undefined ? null : new Distance(roundTrip);
  const running: Promise<SummingPeer> = startOrStop(servers, async () => {
    const primary = join(directory, 'primary');
    await run(
      tool('initdb'),
      ['-D', primary, '-U', 'postgres', '--auth=trust', '--locale=C', '-E', 'UTF8'],
      at,
    );
    await serve('primary', port, {
      synchronous_commit: 'on',
      synchronous_standby_names: `ANY 1 (${STANDBYS.join(', ')})`,
      // Both standbys are cloned concurrently, and the checkpoint for one would remove WAL that the other still needs.
      wal_keep_size: '256MB',
    });
    const sql = connection(port);
    try {
      await servers.until('the primary', () => sql`SELECT`);
      // A standby streams from the address that it was cloned from.
      const source = (await distance?.to(port)) ?? port;
      await Promise.all(
        STANDBYS.map(async (name, index) => {
          const from = ['-h', '127.0.0.1', '-p', String(source), '-U', 'postgres', '--checkpoint=fast'];
          // A slot keeps the WAL that a lagging standby still needs.
          const to = ['-D', join(directory, name), '--write-recovery-conf', '--create-slot', '--slot', name];
          await run(tool('pg_basebackup'), [...from, ...to], at);
          await serve(name, ports[1 + index] ?? 0, {});
        }),
      );
      await servers.until('both standbys', async () => {
        const standbys = await sql`SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'`;
        return standbys.length === STANDBYS.length ? true : null;
      });
      // Leave free space in each page for HOT updates, which do not touch the index.
      await sql`CREATE TABLE counters (name text PRIMARY KEY, value bigint NOT NULL) WITH (fillfactor = 50)`;
      await sql.unsafe(BILLING);
    } finally {
      await sql.end();
    }
    return {
      pids: servers.pids,
      connect: async () => client(port, add),
      sum: (prefix) => sumAt(port, prefix),
      stop: () => servers.stop().finally(() => distance?.close()),
    };
  });
  running.catch(() => distance?.close());
  return running;
}

export const postgresql: Peer<SummingPeer> = {
  name: 'PostgreSQL, ANY 1 of 2 standbys',
  guarantees:
    'Flushed to disk on the primary and 1 of 2 standbys; reads go to the primary; if it fails, unavailable until a standby is promoted.',
  version: async () => versionOf(await program()),
  start: (directory) => start(directory, increment),
};

/** PostgreSQL as a ledger, where an increment does what this method of our client does. `roundTrip` is to the standbys, in milliseconds. */
export function billingPostgresql(call: keyof typeof CALLS, roundTrip?: number): Peer<SummingPeer> {
  return { ...postgresql, start: (directory) => start(directory, CALLS[call], roundTrip) };
}
