/** Encodes the messages with which nodes share their Lua scripts. */
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { MAX_COMMAND_BYTES } from '../../base/limits.ts';
import type { ScriptMessage } from '../cluster/messages.ts';
import type { Codecs } from './protocol.ts';

const SHA_LENGTH = 40;

function encodeSource(to: ByteWriter, source: string): void {
  to.natural(source.length);
  to.characters(source);
}

function decodeSource(from: ByteReader): string {
  return from.characters(from.choice(MAX_COMMAND_BYTES + 1, 'script length'), 'script');
}

export const scriptCodecs: Codecs<ScriptMessage> = {
  storeScript: {
    encode(to, { request, source, token, isReferenced }) {
      to.natural(request);
      encodeSource(to, source);
      to.text(token);
      to.natural(isReferenced ? 1 : 0);
    },
    decode: (from) => ({
      type: 'storeScript',
      request: from.natural('request'),
      source: decodeSource(from),
      token: from.text('token name'),
      isReferenced: from.choice(2, 'isReferenced') === 1,
    }),
  },
  fetchScript: {
    encode(to, { request, sha }) {
      to.natural(request);
      to.characters(sha);
    },
    decode: (from) => ({
      type: 'fetchScript',
      request: from.natural('request'),
      sha: from.characters(SHA_LENGTH, 'SHA-1'),
    }),
  },
  flushScripts: {
    encode: (to, { request }) => to.natural(request),
    decode: (from) => ({ type: 'flushScripts', request: from.natural('request') }),
  },
  scriptReply: {
    encode(to, { request, source }) {
      to.natural(request);
      to.optional(source, (text) => encodeSource(to, text));
    },
    decode: (from) => ({
      type: 'scriptReply',
      request: from.natural('request'),
      source: from.optional('script', () => decodeSource(from)),
    }),
  },
};
