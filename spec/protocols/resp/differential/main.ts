/** `npm run differential` sends random commands and scripts to Quorate and to Redis 8.8, and compares the replies. */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { freePorts } from '../../../../testbed/cluster/processes.ts';
import { createDirectory } from '../../../consensus/store/temporary.ts';
import { RedisCluster } from '../nodes.ts';
import { Client } from './client.ts';
import { compare, type Mismatch, type Servers } from './compare.ts';
import { type Command, Sequence } from './sequences.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: `${randomInt(1e9)}` },
    runs: { type: 'string', default: '1000' },
    /** Stop after this many failed sequences. */
    failures: { type: 'string', default: '1' },
  },
});

const children: ChildProcess[] = [];

async function startRedis(directory: string, port: number, ...flags: string[]): Promise<void> {
  const options = ['--port', `${port}`, '--bind', '127.0.0.1', '--dir', directory, '--save', '', ...flags];
  const child = spawn('redis-server', options, { stdio: ['ignore', 'pipe', 'inherit'] });
  children.push(child);
  await once(child, 'spawn');
  for await (const line of createInterface(child.stdout)) {
    if (!line.includes('Ready to accept connections')) continue;
    child.stdout.resume();
    return;
  }
  throw new Error('redis-server exited before it was ready');
}

/** The sequences that lack one command, or one line of a script. */
function* shorterThan(commands: readonly Command[]): Generator<readonly Command[]> {
  for (let size = commands.length >> 1; size > 0; size >>= 1)
    for (let at = 0; at < commands.length; at += size) yield commands.toSpliced(at, size);
  for (const [at, command] of commands.entries()) {
    const lines = command[1]?.split('\n') ?? [];
    for (let line = 1; line < lines.length - 1; line += 1)
      yield commands.with(at, command.with(1, lines.toSpliced(line, 1).join('\n')));
  }
}

/** Returns a minimal sequence that still fails, with its replies. */
async function shrink(commands: readonly Command[], mismatch: Mismatch, servers: Servers): Promise<string> {
  for (const shorter of shorterThan(commands)) {
    const found = await compare(shorter, servers, () => {});
    if (found !== null) return shrink(shorter, found, servers);
  }
  const quoted = (word: string) => (/^[!-~]+$/.test(word) ? word : JSON.stringify(word));
  const lines = commands.map((command) => `  ${command.map(quoted).join(' ')}`);
  const replies = [
    `    Redis:   ${JSON.stringify(mismatch.redis)}`,
    `    Quorate: ${JSON.stringify(mismatch.quorate)}`,
  ];
  return lines.toSpliced(mismatch.index + 1, 0, ...replies).join('\n');
}

/** Returns the number of sequences that failed. The seed also determines the node that gets a sequence. */
async function run(nodes: readonly Client[], references: Omit<Servers, 'quorate'>): Promise<number> {
  const [first, runs] = [Number(values.seed), Number(values.runs)];
  const differences = new Map<string, number>();
  const note = (title: string) => differences.set(title, (differences.get(title) ?? 0) + 1);
  const counts = { sequences: 0, commands: 0, scripts: 0, failures: 0 };
  console.log(`seeds ${first} to ${first + runs - 1}`);
  for (let seed = first; seed < first + runs && counts.failures < Number(values.failures); seed += 1) {
    const servers = { ...references, quorate: nodes[seed % nodes.length] as Client };
    const commands = new Sequence(seed).generate();
    const mismatch = await compare(commands, servers, note);
    counts.sequences += 1;
    counts.commands += commands.length;
    counts.scripts += commands.filter(([name]) => name?.startsWith('EVAL')).length;
    if (mismatch === null) continue;
    counts.failures += 1;
    console.log(
      `npm run differential -- --seed ${seed} --runs 1\n${await shrink(commands, mismatch, servers)}`,
    );
  }
  for (const [title, count] of differences) console.log(`${`${count}`.padStart(8)}  ${title}`);
  console.log(
    Object.entries(counts)
      .map(([name, count]) => `${count} ${name}`)
      .join(', '),
  );
  return counts.failures;
}

const directory = await createDirectory();
const quorate = await RedisCluster.start();
try {
  const [port = 0, clusterPort = 0, busPort = 0] = await freePorts(3);
  await startRedis(directory, port, '--appendonly', 'yes', '--appendfsync', 'no');
  await startRedis(directory, clusterPort, '--cluster-enabled', 'yes', '--cluster-port', `${busPort}`);
  const [redis, scratch, cluster] = [
    await Client.connect(port),
    await Client.connect(port),
    await Client.connect(clusterPort),
  ];
  await scratch.send([['SELECT', '1']]);
  const nodes = await Promise.all(quorate.nodes.map(({ redisPort }) => Client.connect(redisPort)));
  process.exitCode = (await run(nodes, { redis, scratch, cluster })) === 0 ? 0 : 1;
  for (const client of [redis, scratch, cluster, ...nodes]) client.close();
} finally {
  for (const child of children) child.kill('SIGKILL');
  await quorate.dispose();
  await rm(directory, { recursive: true, force: true, maxRetries: 3 });
}
