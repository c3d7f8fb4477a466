/**
 * Converts the records of backups from Quorate 1.x. No other code knows how they differ from the current ones.
 * spec/compatibility/releases has a backup of each release.
 */
import * as z from 'zod';
import { ANY_REQUEST } from '../counter/entries/digest.ts';
import { NAMESPACES } from '../counter/entries/entry.ts';

/** The format of 1.2. Those of 1.0 and 1.1 are subsets of it. */
const LAST_FORMAT_OF_1X = 4;

const OldEntry = z.looseObject({
  id: z.string(),
  response: z.looseObject({}).optional(),
  hold: z.looseObject({}).optional(),
});

/** A record of the format `version` in the current format. The caller validates the result. */
export function converted(record: object, version: number): object {
  const entry = version <= LAST_FORMAT_OF_1X && 'id' in record ? OldEntry.safeParse(record).data : undefined;
  if (entry === undefined) return record;
  const { id, response, hold } = entry;
  // A digest hashes the encoding of a request, so a retry would no longer match it.
  for (const content of [response, hold]) if (content?.digest) content.digest = ANY_REQUEST;
  // In 1.1, a shadow policy gave holds its limits, which never rejected anything.
  if (hold?.mode === 'shadow') hold.mode = 'soft';
  // 1.0 didn't record this, and it keeps a later all-or-nothing request from adopting the committed part.
  if (hold?.status === 'committed' && id[0] === NAMESPACES.key) hold.placedAt ??= 0;
  return entry;
}
