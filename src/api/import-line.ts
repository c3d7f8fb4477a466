import * as z from 'zod';
import { MAX_IMPORT_DIGITS, MAX_NAME_BYTES } from '../limits.ts';

const isName = (name: string) =>
  name !== '' && Buffer.byteLength(name) <= MAX_NAME_BYTES && name.isWellFormed();

/** One counter of an import. The command and the node check it by the same rules. */
export const ImportLine = z.object({
  name: z.string().refine(isName, `expected the name of a counter, of 1 to ${MAX_NAME_BYTES} bytes`),
  value: z
    .string()
    .regex(
      new RegExp(`^-?\\d{1,${MAX_IMPORT_DIGITS}}$`),
      `expected up to ${MAX_IMPORT_DIGITS} decimal digits`,
    ),
});
