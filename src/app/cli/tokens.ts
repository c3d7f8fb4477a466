/** `quorate tokens`: creates, lists and revokes access tokens. It edits the token file and never contacts a node. */
import { open, readFile, realpath, rename, rm } from 'node:fs/promises';
import table from 'text-table';
import { explain } from '../../base/observe/explain.ts';
import { decodeText, ENCODING_ADVICE } from '../../base/runtime/text.ts';
import { createSecret, formatTokens, hashOf, parseTokens, type Token } from '../../service/auth/tokens.ts';

export type TokenGrant = Pick<Token, 'read' | 'add' | 'assign' | 'admin' | 'newCounters' | 'newKeys'>;

/** Prints the secret, which is not stored anywhere. */
export async function addToken(file: string, name: string, rights: TokenGrant, json = false): Promise<void> {
  const secret = createSecret();
  await change(file, (tokens) => [...tokens, { name, sha256: hashOf(secret), ...rights }]);
  console.log(json ? JSON.stringify({ name, token: secret }) : secret);
  console.error(`Save this token now. It can't be shown again, because ${file} stores only its hash.`);
}

export async function removeToken(file: string, name: string, json = false): Promise<void> {
  await change(file, (tokens) => {
    const others = tokens.filter((token) => token.name !== name);
    if (others.length < tokens.length) return others;
    const names = tokens.map((token) => token.name).join(', ');
    throw new Error(`${file} has no token named ${name}. Existing tokens: ${names || 'none'}.`);
  });
  if (json) console.log(JSON.stringify({ removed: name }));
}

export async function listTokens(file: string, json = false): Promise<void> {
  const tokens = await tokensIn(file);
  if (json) {
    for (const { sha256: _, ...token } of tokens) console.log(JSON.stringify(token));
    return;
  }
  const rows = tokens.map(({ name, read, add, assign = [], admin }) =>
    admin
      ? [name, 'everything', 'everything', 'everything', 'yes']
      : [name, read.join(' ') || '-', add.join(' ') || '-', assign.join(' ') || '-', 'no'],
  );
  console.log(table([['NAME', 'READ', 'WRITE', 'ASSIGN', 'ADMIN'], ...rows]));
}

async function tokensIn(file: string): Promise<Token[]> {
  try {
    const text = decodeText(await readFile(file));
    if (text === null) throw new Error(`it is not UTF-8. ${ENCODING_ADVICE}`);
    return parseTokens(text);
  } catch (cause) {
    throw new Error(`cannot load the tokens from ${file}`, { cause });
  }
}

/** Replaces the file atomically, so that a node never reads a partial one. */
async function change(file: string, edit: (tokens: readonly Token[]) => Token[]): Promise<void> {
  // If the file is a symbolic link, replace its target and keep the link.
  const target = await realpath(file).catch(() => null);
  const next = `${target ?? file}.new`;
  // The hashes are world-readable, so that root can write the file and a node running as another user can read it.
  const written = await open(next, 'wx', 0o644).catch((cause: unknown) => {
    const advice = 'If no other command is editing the tokens, remove that file';
    throw new Error(`cannot create ${next}: ${explain(cause)}. ${advice}`, { cause });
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
