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

const natural = z.int().min(0);
const epoch = natural.max(MAX_EPOCH);
/** The first ballot of an epoch belongs to no node: its name is empty. */
const ballot = z.object({ round: natural, node: z.string().max(MAX_INTERNED_NAME_LENGTH) });
const voteId = z.object({ ballot, slot: natural });
const vote = voteId.extend({ state: configurationSchema.nullable() });
const round = z.object({ incarnation: natural, sequence: natural });
const command = z.object({ origin: idSchema, configuration: configurationSchema });

function about<T extends string, F extends z.ZodRawShape>(type: T, fields: F) {
  return z.object({ type: z.literal(type), ...fields });
}

/** Messages of the register in which the next configuration is decided. */
const nextConfiguration = z.discriminatedUnion('type', [
  about('prepare', { ballot }),
  about('promise', { ballot, vote: vote.nullable(), chosen: vote.nullable() }),
  about('accept', { vote }),
  about('accepted', voteId.shape),
  about('nack', { ballot, promised: ballot }),
  about('chosen', voteId.shape),
  about('fetch', voteId.shape),
  about('learn', { chosen: vote }),
  about('submit', { leader: ballot.nullable(), command }),
  about('counted', { slot: natural, outcome: configurationSchema }),
  about('piggybackedRead', { leader: ballot.nullable(), reader: idSchema, round, highest: voteId }),
  about('piggybackedReply', { round, vote }),
  about('read', { epoch, round }),
  about('readReply', {
    round,
    promised: ballot.nullable(),
    vote: vote.nullable(),
    chosen: voteId.nullable(),
    watermark: z.null(),
  }),
  about('flushPending', { watermark: z.null() }),
  about('transfer', { epoch }),
  about('transferReply', {
    epoch,
    vote: vote.nullable(),
    chosen: vote.nullable(),
    isTransferred: z.boolean(),
  }),
]);

/** The membership messages that are sent as JSON. */
export const memberMessageSchema = z.discriminatedUnion('type', [
  about('configuration', {
    configuration: configurationSchema,
    ...factsSchema.shape,
  }),
  about('status', { epoch, carriedOver: z.number().min(0).max(1) }),
  about('nextConfiguration', { epoch, message: nextConfiguration }),
]);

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
