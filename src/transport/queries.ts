/** The questions of nodes about stores and processes, outside the links. */
import * as z from 'zod';
import { MalformedError } from '../bytes.ts';
import type { Address } from '../cluster/configuration.ts';
import { addressSchema, idSchema, parseJson } from '../codec/configuration.ts';
import { PEER_REQUEST_TIMEOUT_MS } from '../limits.ts';
import { instanceSchema } from './hello.ts';
import type { RequestPeer } from './peer-client.ts';

export const QUERY_PATH = '/peer/query';

export const querySchema = z.discriminatedUnion('type', [
  /** Can the receiver join a cluster? With `reservedBy`, it must stay able to: that node is about to propose it. */
  z.object({ type: z.literal('joinStatus'), reservedBy: addressSchema.nullable() }),
  /** Does the receiver hear another process of the node `id`? With `isLinked`, it must hear no earlier one any more. */
  z.object({ type: z.literal('cloneCheck'), id: idSchema, instance: instanceSchema, isLinked: z.boolean() }),
]);
export type PeerQuery = z.infer<typeof querySchema>;

export const joinStatusSchema = z.object({
  /** The address that the node goes by. Null if it takes no part in a cluster. */
  address: addressSchema.nullable(),
  /** Why the store cannot be a newcomer. It continues a sentence that begins with the node. */
  obstacle: z.string().nullable(),
  isOldCopy: z.boolean(),
  /** 0 if the node takes no part in a cluster. */
  epoch: z.int().min(0),
});
export type JoinStatus = z.infer<typeof joinStatusSchema>;

export const cloneReportSchema = z.object({
  known: instanceSchema.extend({ since: z.int().min(0) }).nullable(),
  /** Another process of that node: it has just answered, or it has a link that may be dead, or there is none. */
  other: z.enum(['running', 'linked', 'none']),
});
export type CloneReport = z.infer<typeof cloneReportSchema>;

export type QueryHandler = (question: PeerQuery) => Promise<JoinStatus | CloneReport>;

/** Null if the node does not answer in time. */
export async function queryPeer<T>(
  requestPeer: RequestPeer,
  node: Address,
  question: PeerQuery,
  schema: z.ZodType<T>,
  timeoutMs = PEER_REQUEST_TIMEOUT_MS,
): Promise<T | null> {
  const answer = await requestPeer(node, QUERY_PATH, { json: question, timeoutMs });
  try {
    return answer?.status === 200 ? parseJson(schema, 'answer', answer.body) : null;
  } catch (error) {
    if (error instanceof MalformedError) return null;
    throw error;
  }
}
