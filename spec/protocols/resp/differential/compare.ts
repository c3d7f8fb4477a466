/** Runs one sequence of commands on Quorate and then on Redis, and compares the replies. */
import type { Client, Reply } from './client.ts';
import { ACCEPTED, DIFFERENCES, UNSUPPORTED } from './differences.ts';
import type { Command } from './sequences.ts';

export interface Servers {
  readonly quorate: Client;
  readonly redis: Client;
  /** Another connection to Redis, with its own database. */
  readonly scratch: Client;
  /** A Redis in cluster mode, because a standalone one rejects CLUSTER. */
  readonly cluster: Client;
}

export interface Mismatch {
  readonly index: number;
  readonly redis: string;
  readonly quorate: string;
}

/** A command's reply. That of a queued command is its element of the reply to EXEC. */
interface Outcome {
  readonly reply: Reply;
  readonly wasQueued: boolean;
  readonly isInTransaction: boolean;
}

function nameOf([name = '', subcommand]: Command): string {
  const hasSubcommand = /^(CLIENT|CLUSTER|COMMAND|CONFIG|SCRIPT)$/i.test(name) && subcommand !== undefined;
  return (hasSubcommand ? `${name} ${subcommand}` : name).toUpperCase();
}

async function outcomesOf(client: Client, commands: readonly Command[]): Promise<Outcome[]> {
  const outcomes: Outcome[] = [];
  let queued: number[] | null = null;
  for (const [index, reply] of (await client.send(commands)).entries()) {
    const [name, wasQueued] = [nameOf(commands[index] as Command), reply.text === '+QUEUED\r\n'];
    outcomes.push({ reply, wasQueued, isInTransaction: queued !== null });
    if (wasQueued) queued?.push(index);
    else if (name === 'MULTI' && reply.text === '+OK\r\n') queued = [];
    else if (name === 'EXEC' && reply.text.startsWith('*') && reply.elements.length === queued?.length) {
      for (const [at, element] of reply.elements.entries())
        outcomes[queued[at] as number] = { reply: element, wasQueued: true, isInTransaction: true };
      outcomes[index] = { reply: { text: '(executed)', elements: [] }, wasQueued, isInTransaction: true };
      queued = null;
    } else if (/^(EXEC|DISCARD|RESET)$/.test(name) && /^(\+|-EXECABORT)/.test(reply.text)) queued = null;
  }
  return outcomes;
}

/** What Redis gets in place of a command. */
interface Translation {
  readonly commands: readonly Command[];
  /** The reply to compare with, or its index in `commands`. */
  readonly expected: Reply | number;
  /** The documented difference that requires this translation. */
  readonly difference?: string;
}

/** Fails and aborts a transaction, like the command that it replaces. */
const REJECTED = [['REJECTED']];

async function translate(command: Command, outcome: Outcome, servers: Servers): Promise<Translation> {
  const { reply, wasQueued, isInTransaction } = outcome;
  const name = nameOf(command);
  const [, key = '', ...rest] = command;
  const isRejected = !wasQueued && reply.text.startsWith('-');
  const unsupported = Object.keys(UNSUPPORTED).find((title) => UNSUPPORTED[title]?.test(reply.text));
  if (isRejected && unsupported !== undefined)
    return { commands: REJECTED, expected: reply, difference: unsupported };
  if (name === 'DELIFEQ') {
    if (command.length === 3) return { commands: [['DELEX', key, 'IFEQ', ...rest]], expected: 0 };
    const text = "-ERR wrong number of arguments for 'delifeq' command\r\n";
    return { commands: REJECTED, expected: { text, elements: [] } };
  }
  if (
    isRejected &&
    (isInTransaction ? name !== 'MULTI' && name !== 'EXEC' : name === 'GETEX' || name === 'DELEX')
  ) {
    const [, expected] = await (name.startsWith('CLUSTER') ? servers.cluster : servers.scratch).send([
      ['SET', key, '1'],
      command,
    ]);
    const difference = `arguments are validated ${isInTransaction ? 'before a command is queued' : 'even if the key is missing'}`;
    return { commands: REJECTED, expected: expected as Reply, difference };
  }
  if (name.startsWith('CLUSTER') && reply.text !== '+QUEUED\r\n')
    return { commands: [['PING']], expected: (await servers.cluster.send([command]))[0] as Reply };
  if (name.startsWith('EVAL') && /^-.*( script: \w{40}|; nothing was changed)/.test(reply.text)) {
    const own = command[3] ?? '';
    const commands = [['COPY', own, 'saved'], command, ['DEL', own], ['RENAME', 'saved', own]];
    return { commands, expected: 1, difference: 'a failed script changes nothing' };
  }
  return { commands: [command], expected: 0 };
}

async function clear(quorate: Client): Promise<void> {
  const [, listed] = await quorate.send([['RESET'], ['KEYS', '*']]);
  const keys = (listed as Reply).elements.map(({ text }) =>
    Buffer.from(text.split('\r\n')[1] ?? '', 'latin1').toString(),
  );
  await quorate.send([
    ['DEL', 'a', ...keys],
    ['SCRIPT', 'FLUSH'],
  ]);
}

/** Returns the first unexplained difference. `note` is called with the title of each documented one. */
export async function compare(
  commands: readonly Command[],
  servers: Servers,
  note: (difference: string) => void,
): Promise<Mismatch | null> {
  // KEYS reads one node, which may lag behind the node of another sequence, so each node has to clear its own keys.
  await clear(servers.quorate);
  const found = await outcomesOf(servers.quorate, commands);
  await clear(servers.quorate);
  await servers.redis.send([['RESET'], ['FLUSHALL'], ['SCRIPT', 'FLUSH']]);
  const translations: Translation[] = [];
  for (const [index, command] of commands.entries())
    translations.push(await translate(command, found[index] as Outcome, servers));
  const references = await outcomesOf(
    servers.redis,
    translations.flatMap(({ commands }) => commands),
  );
  let followsHello = false;
  for (const [index, { commands: sent, expected, difference }] of translations.entries()) {
    const own = references.splice(0, sent.length);
    const redis = typeof expected === 'number' ? (own[expected] as Outcome).reply : expected;
    const [command, quorate] = [commands[index] as Command, (found[index] as Outcome).reply];
    followsHello =
      (found[index] as Outcome).isInTransaction && (followsHello || /^HELLO [23]/i.test(command.join(' ')));
    if (difference !== undefined) note(difference);
    if (redis.text === quorate.text) continue;
    const accepted = Object.keys(ACCEPTED).find((title) => ACCEPTED[title]?.test(redis.text));
    if (accepted !== undefined) {
      note(accepted);
      return null;
    }
    const comparison = { name: nameOf(command), followsHello, redis, quorate };
    const known = Object.keys(DIFFERENCES).find((title) => DIFFERENCES[title]?.(comparison));
    if (known === undefined) return { index, redis: redis.text, quorate: quorate.text };
    note(known);
  }
  return null;
}
