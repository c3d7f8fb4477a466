/** Tokens for tests. Each token's secret is its name. */
import { hashOf, type Token, Tokens } from '../../../src/service/auth/tokens.ts';

export function tokensOf(all: Readonly<Record<string, Partial<Token>>>): Tokens {
  const tokens = new Tokens();
  tokens.replace(listOf(all));
  return tokens;
}

export function listOf(all: Readonly<Record<string, Partial<Token>>>): Token[] {
  return Object.entries(all).map(([name, permissions]) => ({
    name,
    sha256: hashOf(name),
    read: [],
    add: [],
    admin: false,
    ...permissions,
  }));
}

export const ALL = {
  shop: { read: ['shop/'], add: ['shop/'] },
  reader: { read: ['*'] },
  adder: { add: ['*'] },
  prometheus: {},
  ops: { admin: true },
};
