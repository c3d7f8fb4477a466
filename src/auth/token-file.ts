/** Follows the file of tokens, so that rights change without a restart. */
import { readFile, stat } from 'node:fs/promises';
import { MAX_TOKENS_FILE_BYTES, TOKENS_RELOAD_INTERVAL_MS } from '../limits.ts';
import { explain } from '../observe/explain.ts';
import type { Log } from '../observe/log.ts';
import { parseTokens, Tokens } from './tokens.ts';

const ADVICE =
  'The tokens that this node knows stay valid. Correct the file: the node reads it within a second.';

export interface TokenFile {
  readonly tokens: Tokens;
  close(): void;
}

/** Rejects if the file cannot be used. A later error in the file is logged once, and the tokens stay as they are. */
export async function followTokens(
  file: string,
  log: Log,
  everyMs = TOKENS_RELOAD_INTERVAL_MS,
): Promise<TokenFile> {
  const tokens = new Tokens();
  let known = await textOf(file);
  tokens.replace(parsed(known, file));
  let fault = '';

  async function look(): Promise<void> {
    try {
      // Compare the text, not the time: Kubernetes swaps a link far above the file, and two files can have the same time.
      const text = await textOf(file);
      if (text !== known || fault !== '') {
        const read = parsed(text, file);
        tokens.replace(read);
        log('info', 'tokens read', { file, tokens: read.length });
      }
      known = text;
      fault = '';
    } catch (error) {
      const reason = explain(error);
      if (reason !== fault) log('error', 'tokens not read', { reason, advice: ADVICE });
      fault = reason;
    }
    if (!isClosed) timer = setTimeout(look, everyMs);
  }
  let isClosed = false;
  let timer = setTimeout(look, everyMs);
  return {
    tokens,
    close() {
      isClosed = true;
      clearTimeout(timer);
    },
  };
}

async function textOf(file: string): Promise<string> {
  try {
    const found = await stat(file);
    if (!found.isFile()) throw new Error('it is no file');
    if (found.size > MAX_TOKENS_FILE_BYTES)
      throw new Error(`it has more than ${MAX_TOKENS_FILE_BYTES} bytes`);
    return await readFile(file, 'utf8');
  } catch (error) {
    // Leave out the system call: at the next check, the same fault can come from another one.
    const [reason] = explain(error).split(', ');
    throw new Error(`cannot read the tokens in ${file}: ${reason}`);
  }
}

function parsed(text: string, file: string) {
  try {
    return parseTokens(text);
  } catch (cause) {
    throw new Error(`cannot use the tokens in ${file}`, { cause });
  }
}
