/** The token file: its format, the permissions that it grants, and reloading it. */
import { createHash, randomBytes } from 'node:crypto';
import * as z from 'zod';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { MAX_NAME_BYTES, MAX_PREFIXES, MAX_TOKENS, MAX_TOKENS_FILE_BYTES, RANKS } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { quote } from '../../base/observe/quote.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { FileReloader, readSmallFile } from '../../base/runtime/file-reloader.ts';
import { prefixMistake, spellingsOf } from '../../counter/policy/prefixes.ts';
import { type Access, Client, type FailedAuthentication, outermost, Pools } from './access.ts';

/** How often the token file is checked for changes. */
const TOKENS_RELOAD_INTERVAL_MS = 1_000;
/** Distinct failures to authenticate that are logged per minute. */
const MAX_LOGGED_AUTH_FAILURES = 100;

/**
 * The prefix that matches all names. The file may not use an empty prefix, which usually comes from an unset
 * variable.
 */
const ALL = '*';

const prefixes = z
  .array(
    z
      .string()
      .min(1, `expected a name prefix like "shop/", or "${ALL}" for all counters; got ""`)
      .refine((text) => Buffer.byteLength(text) <= MAX_NAME_BYTES, `longer than ${MAX_NAME_BYTES} bytes`)
      .superRefine((text, context) => {
        const mistake = text === ALL ? null : prefixMistake(text);
        if (mistake !== null) context.addIssue(`the prefix ${mistake}`);
      }),
  )
  .max(MAX_PREFIXES)
  .default([]);

const Token = z.strictObject({
  name: z.string().regex(/^[A-Za-z0-9][\w.-]{0,63}$/, 'expected 1 to 64 letters, digits, "-", "_" or "."'),
  /**
   * The hash of the secret. Passwords need a slow hash, but the secret has 256 random bits and cannot be guessed. A
   * fast hash keeps a flood of wrong tokens cheap for the node.
   */
  sha256: z
    .string()
    .regex(/^[0-9a-f]{64}$/, 'expected 64 hexadecimal digits in lowercase')
    // It would match clients that send no token.
    .refine((hash) => hash !== hashOf(''), 'this is the hash of an empty string'),
  read: prefixes,
  add: prefixes,
  assign: prefixes.unwrap().optional(),
  admin: z.boolean().default(false),
  newCounters: z.int().min(0).optional(),
  newKeys: z.int().min(0).optional(),
});
export type Token = z.infer<typeof Token>;

const File = z.array(Token).max(MAX_TOKENS);

const SECRET_BYTES = 32;

/** The prefix lets people and secret scanners recognize a leaked secret. */
export function createSecret(): string {
  return `quorate_${randomBytes(SECRET_BYTES).toString('base64url')}`;
}

export function hashOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex');
}

/** Throws an error that names the invalid token and field. */
export function parseTokens(text: string): Token[] {
  const json = parseJson(text);
  const parsed = File.safeParse(json);
  if (!parsed.success) {
    const [{ path: [index, ...field] = [], message } = {}] = parsed.error.issues;
    const where = [
      ...(index === undefined ? [] : [titleOf(json, Number(index))]),
      ...(field.length === 0 ? [] : [z.core.toDotPath(field)]),
    ];
    throw new Error([...where, message].join(': '));
  }
  const tokens = parsed.data;
  for (const key of ['name', 'sha256'] as const) {
    const duplicate = tokens.find(
      (token, index) => tokens.findIndex((one) => one[key] === token[key]) < index,
    );
    if (duplicate !== undefined) throw new Error(`two tokens have the same ${key} ${quote(duplicate[key])}`);
  }
  return tokens;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    // The message of `JSON.parse` quotes the text around the error, with its line breaks.
    throw new Error(`expected a JSON array of tokens: ${explain(error).replace(/\s+/g, ' ')}`);
  }
}

function titleOf(json: unknown, index: number): string {
  const named = z.array(z.object({ name: z.string() }).catch({ name: '' })).safeParse(json);
  const name = named.data?.[index]?.name ?? '';
  return `token ${index + 1}${name === '' ? '' : ` (${quote(name)})`}`;
}

export function formatTokens(tokens: readonly Token[]): string {
  return `${JSON.stringify(tokens, null, 2)}\n`;
}

export class Tokens implements Access {
  readonly anonymous = null;
  /** Keyed by the hash of the secret. Lookup timing reveals no secret, because a client cannot choose the hash. */
  #clients: ReadonlyMap<string, Client> = new Map();
  /** The names of the last MAX_TOKENS tokens that were removed while this node was running, by hash. */
  readonly #revoked = new Map<string, string>();
  #names: ReadonlySet<string | null> = new Set();
  readonly #pools = new Pools();
  readonly #log: Log;

  /** Failures to authenticate go to `log`. */
  constructor(log?: Log, clock: Clock = SYSTEM_CLOCK) {
    const by = ['protocol', 'from', 'token', 'reason'];
    this.#log = log ? throttled(log, { by, maxKinds: MAX_LOGGED_AUTH_FAILURES, clock }) : () => {};
  }

  authenticate(secret: string, name: string | null): Client | null {
    const client = this.#clients.get(hashOf(secret));
    return client === undefined || (name !== null && name !== client.name) ? null : client;
  }

  reportFailure(attempt: FailedAuthentication): void {
    const { protocol, from, secret, name } = attempt;
    const hash = hashOf(secret);
    const [valid, revoked] = [this.#clients.get(hash)?.name, attempt.revoked ?? this.#revoked.get(hash)];
    // An unknown user name may be a secret in the wrong place.
    const token = valid ?? revoked ?? (this.#names.has(name) ? name : null);
    const reason = valid
      ? 'wrong user name'
      : revoked
        ? 'revoked token'
        : secret
          ? 'unknown token'
          : 'no token';
    this.#log('warn', 'authentication failed', { protocol, from, token, reason });
  }

  /** The new permissions apply immediately, including to connected clients. */
  replace(tokens: readonly Token[]): void {
    const previous = this.#clients;
    const clients = tokens.map(({ sha256, name, ...written }) => {
      const permissions = {
        ...written,
        read: written.read.flatMap(prefixesOf),
        add: written.add.flatMap(prefixesOf),
        assign: written.assign?.flatMap(prefixesOf),
      };
      const known = previous.get(sha256);
      if (known?.name !== name) return [sha256, new Client(name, permissions, this.#pools)] as const;
      known.permissions = permissions;
      return [sha256, known] as const;
    });
    this.#clients = new Map(clients);
    assignRanks([...this.#clients.values()]);
    this.#names = new Set(tokens.map(({ name }) => name));
    for (const [hash, client] of previous) {
      if (this.#clients.get(hash) === client) continue;
      client.permissions = null;
      this.#revoked.set(hash, client.name);
    }
    for (const hash of this.#revoked.keys()) if (this.#revoked.size > MAX_TOKENS) this.#revoked.delete(hash);
  }
}

/** See `RANKS`. */
function assignRanks(clients: readonly Client[]): void {
  const scopes = clients.map(({ permissions: has }) =>
    outermost(has?.admin ? [''] : [has?.read ?? [], has?.add ?? [], has?.assign ?? []].flat()),
  );
  const top = new Set(outermost(scopes.flat().filter((prefix) => prefix !== '')));
  for (const [at, client] of clients.entries()) {
    const scope = scopes[at] ?? [];
    if (scope[0] === '') client.rank = RANKS.global;
    else client.rank = scope.every((prefix) => top.has(prefix)) ? RANKS.service : RANKS.nested;
  }
}

function prefixesOf(written: string): string[] {
  return written === ALL ? [''] : spellingsOf(written);
}

const ADVICE = 'The previous tokens remain valid. Fix the file, and the node reloads it within a second.';

/** Keeps `tokens` in sync with the tokens file. An invalid file is logged once and changes nothing. */
export class TokenReloader extends FileReloader<string> {
  readonly tokens: Tokens;
  readonly #file: string;
  readonly #log: Log;

  private constructor(file: string, text: string, log: Log, clock: Clock) {
    super(text, clock);
    this.#file = file;
    this.#log = log;
    this.tokens = new Tokens(log, clock);
    this.tokens.replace(parsed(text, file));
  }

  /** Rejects if the file is missing or invalid. */
  static async start(file: string, log: Log, clock: Clock): Promise<TokenReloader> {
    const reloader = new TokenReloader(file, await textOf(file), log, clock);
    reloader.poll(TOKENS_RELOAD_INTERVAL_MS);
    return reloader;
  }

  protected read(): Promise<string> {
    return textOf(this.#file);
  }

  protected apply(text: string): void {
    const tokens = parsed(text, this.#file);
    this.tokens.replace(tokens);
    this.#log('info', 'tokens read', { file: this.#file, tokens: tokens.length });
  }

  protected onFailure(reason: string, isRepeated: boolean): void {
    // Log the recovery even if the file goes back to its previous contents.
    this.applied = null;
    if (!isRepeated) this.#log('error', 'tokens not read', { reason, advice: ADVICE });
  }
}

function textOf(file: string): Promise<string> {
  return readSmallFile(file, 'tokens', MAX_TOKENS_FILE_BYTES);
}

function parsed(text: string, file: string) {
  try {
    return parseTokens(text);
  } catch (cause) {
    throw new Error(`cannot use the tokens in ${file}`, { cause });
  }
}
