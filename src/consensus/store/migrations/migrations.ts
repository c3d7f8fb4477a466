/**
 * Brings a data directory of an earlier release to this release's format, before the store opens. Migrations are one-way.
 *
 * The manifest gets a step's format only once that step is durable. After a crash or on a full disk, the next start repeats the step,
 * so each must work on whatever an interrupted attempt has left, and must leave the directory valid in its old format.
 */
import { assert } from '../../../base/assert.ts';
import type { Manifest } from '../directory/manifest.ts';
import type { OnDamage } from '../lmdb/lmdb-format.ts';
import { CHECKSUMMED_FORMAT, STORE_FORMAT, WITNESSED_FORMAT } from './format.ts';
import { addWitnesses } from './witnesses.ts';

interface Migration {
  /** The format that it leads to, from the one before. */
  readonly format: number;
  /** Omitted if the format only allows new content, so that what is stored can stay as it is. */
  readonly run?: (file: string, onDamage: OnDamage) => Promise<void>;
}

const MIGRATIONS: readonly Migration[] = [
  { format: WITNESSED_FORMAT, run: addWitnesses },
  // Recording the format adds the manifest's checksum. States and entries may have the encodings of 3.0 from then on.
  { format: CHECKSUMMED_FORMAT },
];

/** `endPhase` is called at each point at which the directory has changed. */
export async function migrate(
  file: string,
  manifest: Manifest,
  onDamage: OnDamage,
  endPhase: (phase: string) => void,
): Promise<void> {
  for (const { format, run } of MIGRATIONS) {
    if (manifest.format >= format) continue;
    await run?.(file, onDamage);
    endPhase(`migrate to ${format}`);
    await manifest.raiseFormat(format);
    endPhase(`format ${format}`);
  }
  assert(manifest.format === STORE_FORMAT, 'the last migration leads to the current format');
}
