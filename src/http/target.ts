/** The path and query of a request as they were sent: after decoding, a router cannot tell `%2F` from `/`. */

import { InvalidName, nameFromBytes } from '../api/names.ts';
import { quote } from '../api/quote.ts';
import { MAX_URL_BYTES } from '../limits.ts';
import { HttpProblem, withoutHost } from './errors.ts';

export interface Target {
  /** Not decoded. */
  readonly path: string;
  /** Not decoded, without its question mark. */
  readonly query: string;
}

export function targetOf(url: string): Target {
  if (url.length > MAX_URL_BYTES) {
    throw new HttpProblem(
      'uri-too-long',
      `a path and query may have at most ${MAX_URL_BYTES} bytes; these have ${url.length}`,
    );
  }
  if (url.includes('#')) {
    throw new HttpProblem(
      'bad-request',
      "a '#' begins a fragment, which is not sent; inside a counter's name it is written %23",
    );
  }
  const local = withoutHost(url);
  const mark = local.indexOf('?');
  if (mark === -1) return { path: local, query: '' };
  return { path: local.slice(0, mark), query: local.slice(mark + 1) };
}

/** A newer version may know a parameter, like another kind of bound. To ignore it could count too much. */
export function refuseParameters(query: string): void {
  if (query === '') return;
  const [unknown] = new URLSearchParams(query).keys();
  if (unknown === undefined) return;
  throw new HttpProblem('bad-request', `unknown query parameter ${quote(unknown)}; nothing was changed`);
}

const STRAY_PERCENT = /%(?![0-9a-f]{2})/i;

/** The counter's name that one segment of a path stands for. */
export function decodeName(segment: string): string {
  try {
    return nameFromBytes(segment.includes('%') ? unescaped(segment) : segment);
  } catch (error) {
    if (!(error instanceof InvalidName)) throw error;
    if (error.isTooLong) throw new HttpProblem('uri-too-long', error.message, { cause: error });
    const expected = "a counter's name must be UTF-8, percent-encoded";
    throw new HttpProblem('bad-request', `${expected}; got ${quote(segment)}`, { cause: error });
  }
}

/** A character for each byte. */
function unescaped(segment: string): string {
  // A replacer function is so slow that one batch of escaped names stalls the node. `%uXXXX` counts as a stray percent.
  if (!STRAY_PERCENT.test(segment)) return unescape(segment);
  throw new HttpProblem(
    'bad-request',
    `in a counter's name % must be followed by two hex digits; got ${quote(segment)}`,
  );
}
