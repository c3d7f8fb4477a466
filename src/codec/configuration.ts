/** Checks configurations that come as JSON: from peers and from the disk. */
import * as z from 'zod';
import { MalformedError } from '../bytes.ts';
import { parseNode } from '../cluster/addresses.ts';
import { MAX_EPOCH, MAX_INTERNED_NAME_LENGTH, MAX_NODES } from '../limits.ts';

/** Normalised, as links dial it and nodes compare it. */
export const addressSchema = z.string().refine((text) => {
  const parsed = parseNode(text);
  return parsed.kind === 'node' && parsed.node === text;
}, 'expected the normalised address of a node, like 10.0.0.1 or 10.0.0.1:7778');

/** A node's id: the UUID of its store. */
export const idSchema = z
  .string()
  .regex(/^[ -~]+$/, 'expected visible characters of ASCII')
  .max(MAX_INTERNED_NAME_LENGTH);

const member = z.object({ address: addressSchema, id: idSchema.nullable() });

export const configurationSchema = z.object({
  epoch: z.int().min(1).max(MAX_EPOCH),
  voters: z.array(member).min(1).max(MAX_NODES),
  leavers: z.array(member),
  gone: z.array(idSchema),
  before: z.array(member).max(MAX_NODES),
});

/** The fields of `Facts`. */
export const factsSchema = z.object({
  stores: z.record(addressSchema, z.array(idSchema)),
  moves: z.record(idSchema, z.object({ address: addressSchema, incarnation: z.int().min(0) })),
  drained: z.array(idSchema),
});

/** Parses `text` as JSON of that schema. Throws a MalformedError that begins with `what`. */
export function parseJson<T>(schema: z.ZodType<T>, what: string, text: string): T {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new MalformedError(what, 'JSON', text);
  }
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw new MalformedError(what, `a valid one (${issue?.path.join('.')}: ${issue?.message})`, text);
}
