/** `quorate tokens`: makes, shows and removes the tokens that clients of a node have to show. */
import { open, readFile, realpath, rename, rm } from 'node:fs/promises';
import { createSecret, formatTokens, hashOf, parseTokens, type Token } from '../auth/tokens.ts';
import { explain } from '../observe/explain.ts';
import { table } from './output.ts';

export type TokenGrant = Pick<Token, 'read' | 'add' | 'admin' | 'newCounters'>;

/** Prints the secret. It is stored nowhere. */
export async function addToken(file: string, name: string, rights: TokenGrant, json = false): Promise<void> {
  const secret = createSecret();
  await change(file, (tokens) => [...tokens, { name, sha256: hashOf(secret), ...rights }]);
  console.log(json ? JSON.stringify({ name, token: secret }) : secret);
  console.error(`This is the token. It is not shown again: ${file} has only its hash.`);
}

export async function removeToken(file: string, name: string, json = false): Promise<void> {
  await change(file, (tokens) => {
    const others = tokens.filter((token) => token.name !== name);
    if (others.length < tokens.length) return others;
    const names = tokens.map((token) => token.name).join(', ');
    throw new Error(
      `${file} has no token ${name}. ${names === '' ? 'There is none.' : `There are ${names}.`}`,
    );
  });
  if (json) console.log(JSON.stringify({ removed: name }));
}

export async function listTokens(file: string, json = false): Promise<void> {
  const tokens = await tokensIn(file);
  if (json) {
    for (const { sha256: _, ...token } of tokens) console.log(JSON.stringify(token));
    return;
  }
  const rows = tokens.map(({ name, read, add, admin }) =>
    admin
      ? [name, 'everything', 'everything', 'yes']
      : [name, read.join(' ') || '-', add.join(' ') || '-', 'no'],
  );
  console.log(table([['NAME', 'READS', 'CHANGES', 'ADMIN'], ...rows]));
}

async function tokensIn(file: string): Promise<Token[]> {
  try {
    return parseTokens(await readFile(file, 'utf8'));
  } catch (cause) {
    throw new Error(`cannot use the tokens in ${file}`, { cause });
  }
}

/** A node finds the old file or the new one, never a part. */
async function change(file: string, edit: (tokens: readonly Token[]) => Token[]): Promise<void> {
  // If the file is a symbolic link, replace its target and keep the link.
  const target = await realpath(file).catch(() => null);
  const next = `${target ?? file}.new`;
  // The hashes are readable for all users, so that root can write the file and a node of another user can read it.
  const written = await open(next, 'wx', 0o644).catch((cause: unknown) => {
    const advice = 'If no other command changes the tokens now, remove that file';
    throw new Error(`cannot make ${next}: ${explain(cause)}. ${advice}`, { cause });
  });
  try {
    const text = formatTokens(edit(target === null ? [] : await tokensIn(target)));
    parseTokens(text);
    await written.writeFile(text);
    await written.sync();
    await rename(next, target ?? file);
  } catch (error) {
    await rm(next);
    throw error;
  } finally {
    await written.close();
  }
}
