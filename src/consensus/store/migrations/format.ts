/**
 * The store format says what a data directory may contain. The manifest records it, and migrations.ts leads from each format to the
 * next. A release that stores anything that the previous one can't read must add a format, which keeps that release out.
 */
import { UnsupportedFormatError } from '../errors.ts';

/** The format of 2.0. The data directories of 1.x have lower numbers, and move through a backup instead. */
export const OLDEST_FORMAT = 17;
/** From this format on, each record has a witness. See verified-records.ts. */
export const WITNESSED_FORMAT = 18;
/** From this format on, the manifest has a checksum. */
export const CHECKSUMMED_FORMAT = 19;
/** The format that this release writes. */
export const STORE_FORMAT = 19;

/** Throws an UnsupportedFormatError unless this release can open `format`. */
export function assertSupported(directory: string, format: number): void {
  if (format >= OLDEST_FORMAT && format <= STORE_FORMAT) return;
  const reason =
    format > STORE_FORMAT
      ? `has store format ${format}, and this release supports up to ${STORE_FORMAT}. Start this node with the newer release that wrote it`
      : 'is from Quorate 1.x, and was left unchanged. To keep its data, run `quorate export` with 1.x, ' +
        'then `quorate restore` on new nodes with empty data directories';
  throw new UnsupportedFormatError(`${directory}: the data directory ${reason}`);
}
