import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect, createInbox, headers, type Msg, type MsgHdrs } from '@nats-io/transport-node';
import { freePorts } from '../../spec/cluster/processes.ts';
import type { Peer, PeerClient, RunningPeer } from './peer.ts';
import { findProgram, Servers, startOrStop, versionOf } from './servers.ts';

const NODES = 3;
/** The first version with counters. */
const SINCE = '2.12';
const STREAM = 'counters';
const NOT_FOUND = 10037;
const TIMEOUT_MS = 30_000;
/** The timeout for one attempt to create the stream. No node responds until there is a leader. */
const START_MS = 500;

const program = () => findProgram('nats-server', 'NATS_SERVER', ['/usr/sbin']);

interface Answer {
  readonly error?: { readonly err_code: number; readonly description: string };
  /** Set in the response to an increment. */
  readonly val?: string;
  /** Set in the response to a read, as base64-encoded JSON. */
  readonly message?: { readonly data: string };
}

interface Client extends PeerClient {
  /** Creates the stream if it does not exist. */
  create(): Promise<unknown>;
}

async function client(port: number): Promise<Client> {
  const connection = await connect({ servers: `127.0.0.1:${port}`, reconnect: false });
  // With one request in flight, a single inbox is enough, and avoids the library's cost of matching replies.
  const reply = createInbox();
  let answered: (error: Error | null, answer: Msg) => void = () => {};
  connection.subscribe(reply, { callback: (error, message) => answered(error, message) });
  const request = (subject: string, body = '', head?: MsgHdrs, timeoutMs = TIMEOUT_MS) =>
    new Promise<Answer>((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error('NATS did not respond')), timeoutMs);
      answered = (error, message) => {
        clearTimeout(timer);
        if (error !== null) reject(error);
        else if (message.data.length === 0) reject(new Error('NATS has no responders'));
        else resolve(message.json());
      };
      connection.publish(subject, body, head === undefined ? { reply } : { reply, headers: head });
    });
  const check = (answer: Answer) => {
    if (answer.error) throw new Error(`NATS returned ${JSON.stringify(answer.error)}`);
    return answer;
  };
  return {
    async create() {
      const config = {
        name: STREAM,
        subjects: [`${STREAM}.*`],
        num_replicas: NODES,
        storage: 'file',
        allow_msg_counter: true,
        // The last message holds the value, so earlier ones can be discarded.
        max_msgs_per_subject: 1,
      };
      return check(
        await request(`$JS.API.STREAM.CREATE.${STREAM}`, JSON.stringify(config), undefined, START_MS),
      );
    },
    async add(counter, amount) {
      const head = headers();
      head.set('Nats-Incr', `+${amount}`);
      const { val } = check(await request(`${STREAM}.${counter}`, '', head));
      if (val === undefined) throw new Error('NATS returned no counter value');
    },
    async read(counter) {
      // The leader serves this request. Direct reads, which any node serves, can be stale.
      const body = JSON.stringify({ last_by_subj: `${STREAM}.${counter}` });
      const answer = await request(`$JS.API.STREAM.MSG.GET.${STREAM}`, body);
      if (answer.error?.err_code === NOT_FOUND) return 0n;
      const { message } = check(answer);
      return BigInt(JSON.parse(Buffer.from(message?.data ?? '', 'base64').toString()).val);
    },
    close: () => connection.close(),
  };
}

async function start(directory: string): Promise<RunningPeer> {
  const path = await program();
  if (path === null) throw new Error('nats-server is not installed');
  const ports = await freePorts(2 * NODES);
  const [clientPorts, routePorts] = [ports.slice(0, NODES), ports.slice(NODES)];
  const routes = routePorts.map((port) => `nats://127.0.0.1:${port}`);
  const servers = new Servers(directory);
  return startOrStop(servers, async () => {
    for (const [index, port] of clientPorts.entries()) {
      const name = `node${index}`;
      const config = {
        server_name: name,
        listen: `127.0.0.1:${port}`,
        // By default, NATS acknowledges immediately and flushes every two minutes.
        jetstream: { store_dir: join(directory, name), sync_interval: 'always' },
        cluster: { name: 'peers', listen: `127.0.0.1:${routePorts[index]}`, routes },
      };
      const file = join(directory, `${name}.conf`);
      await writeFile(file, JSON.stringify(config));
      await servers.spawn(name, path, ['--config', file]);
    }
    const open = (index: number) => client(clientPorts[index % NODES] ?? 0);
    const using = (index: number, use: (one: Client) => Promise<unknown>) => async () => {
      const one = await open(index);
      return use(one).finally(() => one.close());
    };
    await servers.until(
      'the stream',
      using(0, (one) => one.create()),
    );
    for (const index of clientPorts.keys()) {
      await servers.until(
        `the stream on node ${index}`,
        using(index, (one) => one.read('ready')),
      );
    }
    return { pids: servers.pids, connect: open, stop: () => servers.stop() };
  });
}

export const nats: Peer = {
  name: 'NATS JetStream, counters',
  guarantees:
    'Flushed to disk on 2 of 3 nodes; reads go to the leader, which may be deposed; available while a majority is connected.',
  version: async () => versionOf(await program(), SINCE, 'counters'),
  start,
};
