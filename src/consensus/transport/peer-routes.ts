/** The HTTP API between nodes, under /peer/: hellos, identification, invitations and membership queries. */

import type { IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import type Router from '@koa/router';
import * as z from 'zod';
import { MalformedError } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { ERROR_HEADER, PEER_REJECTED } from '../../base/error-codes.ts';
import { parseJson, tryParseJson } from '../../base/json.ts';
import { MAX_NODES } from '../../base/limits.ts';
import type { Security } from '../../base/security/security.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ClusterState } from '../cluster/membership.ts';
import type { PeerTimeouts } from '../cluster/peer-timeouts.ts';
import {
  addressSchema,
  backupSchema,
  configurationSchema,
  gossipSchema,
  idSchema,
} from '../codec/configuration.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { LinkAcceptor } from './accept.ts';
import { AwakeTimer } from './awake-timer.ts';
import {
  decodeHello,
  FORBIDDEN,
  HELLO_HEADER,
  type Hello,
  instanceSchema,
  LINK_PATH,
  LINK_PROTOCOL,
  type LinkRejection,
  PEER_PROTOCOL,
  TOO_EARLY,
} from './hello.ts';
import type { RequestPeer } from './peer-client.ts';

/** Bytes in the body of an invitation: enough for about 20,000 node IDs. */
export const MAX_INVITATION_BODY = 1_048_576;

export const HELLO_PATH = '/peer/hello';
export const NONCE_PATH = '/peer/nonce';
export const ID_PATH = '/peer/id';
/** These requests carry no hello, so their paths keep a node of another protocol from changing anything. */
export const INVITATION_PATH = `/peer/${PEER_PROTOCOL}/invitation`;
export const QUERY_PATH = `/peer/${PEER_PROTOCOL}/query`;

/** The cluster's state, offered to a node that lacks it. `address` is where the sender reached that node. */
export interface Invitation extends ClusterState {
  readonly address: Address;
  /** The sender's address. Omitted if the receiver was removed. */
  readonly from?: Address | undefined;
}

const invitationSchema = z.object({
  address: addressSchema,
  from: addressSchema.optional(),
  configuration: configurationSchema,
  ...gossipSchema.shape,
  cluster: z.array(addressSchema).min(1).max(MAX_NODES),
  backup: backupSchema.optional(),
});

export const querySchema = z.discriminatedUnion('type', [
  /** Can the receiver join a cluster? `reservedBy` is about to propose it, so it must stay available for that node. */
  z.object({
    type: z.literal('joinStatus'),
    reservedBy: addressSchema.nullable(),
  }),
  /** Is the receiver linked to another process of node `id`? With `isLinked`, it must stop accepting earlier ones. */
  z.object({ type: z.literal('cloneCheck'), id: idSchema, instance: instanceSchema, isLinked: z.boolean() }),
  /** Will the receiver replace the damaged voter `id`? It asks the node at that voter's address, and trusts only that. */
  z.object({ type: z.literal('repair'), id: idSchema }),
]);
export type PeerQuery = z.infer<typeof querySchema>;

export const joinStatusSchema = z.object({
  /** The node's address in its cluster, or null if it is not in one. */
  address: addressSchema.nullable(),
  /** Why the store cannot join, phrased to follow the node's address: "runs on an old copy of its data". */
  obstacle: z.string().nullable(),
  isOldCopy: z.boolean(),
  /** 0 if the node is not in a cluster. */
  epoch: z.int().min(0),
  /** Set while the store `id` waits to replace the damaged store `predecessor`. See `Predecessor` and `RepairCheck`. */
  replacement: z
    .object({
      id: idSchema,
      predecessor: idSchema,
      drainedAt: z.int().min(0).nullable(),
      fingerprint: z.string().max(256).nullable(),
    })
    .optional(),
});
export type JoinStatus = z.infer<typeof joinStatusSchema>;

/** `obstacle` is null if the voter has been replaced, and otherwise says why not. */
export const repairResultSchema = z.object({ obstacle: z.string().nullable() });
export type RepairResult = z.infer<typeof repairResultSchema>;

export const cloneReportSchema = z.object({
  known: instanceSchema.extend({ position: z.int().min(0) }).nullable(),
  /** `running`: another process of that node just responded. `linked`: one has a link, which may be dead. */
  other: z.enum(['running', 'linked', 'none']),
});
export type CloneReport = z.infer<typeof cloneReportSchema>;

/** Resolves with null if the node doesn't respond in time with a valid result. */
export async function queryPeer<T>(
  requestPeer: RequestPeer,
  node: Address,
  query: PeerQuery,
  schema: z.ZodType<T>,
  timeoutMs?: number,
): Promise<T | null> {
  const response = await requestPeer(node, QUERY_PATH, { json: query, timeoutMs });
  return response?.status === 200 ? tryParseJson(schema, response.body) : null;
}

export interface PeerHandlers {
  /** Accepts or rejects an invitation. The result becomes the HTTP response either way. */
  readonly invited: (invitation: Invitation) => Promise<LinkRejection>;
  /** Resolves once the check for a clone of this node has ended, or has taken too long to wait for. */
  readonly cloneChecked?: (id: NodeId) => Promise<void>;
  readonly onQuery?: (query: PeerQuery) => Promise<JoinStatus | CloneReport | RepairResult>;
}

interface PeerRoutesOptions {
  readonly clock: Clock;
  readonly timeouts: PeerTimeouts;
  readonly nonce: string;
  readonly id: NodeId;
  readonly acceptor: LinkAcceptor;
  readonly security: Security;
  readonly handlers: PeerHandlers;
}

export function addPeerRoutes(router: Router, options: PeerRoutesOptions): void {
  const { nonce, id, acceptor, security, handlers } = options;
  const { invited, onQuery } = handlers;
  router.use('/peer', async (ctx, next) => {
    const rejection = security.rejectionReason(ctx.req.socket);
    if (rejection === null) await next();
    else {
      ctx.status = FORBIDDEN;
      ctx.body = `${rejection}\n`;
    }
    if (ctx.status >= 400) ctx.set(ERROR_HEADER, PEER_REJECTED);
  });
  router.get(HELLO_PATH, async (ctx) => {
    let { ours, rejection } = acceptor.check(ctx.req);
    // A short wait saves the sender a second hello.
    if (rejection?.status === TOO_EARLY) {
      await handlers.cloneChecked?.((decodeHello(ctx.get(HELLO_HEADER)) as Hello).id);
      ({ ours, rejection } = acceptor.check(ctx.req));
    }
    if (ours !== null) ctx.set(HELLO_HEADER, ours);
    ctx.status = rejection?.status ?? 200;
    ctx.body = `${rejection?.reason ?? 'hello'}\n`;
  });
  router.get(NONCE_PATH, (ctx) => {
    ctx.type = 'text/plain';
    ctx.body = nonce;
  });
  router.get(ID_PATH, (ctx) => {
    ctx.type = 'text/plain';
    ctx.body = id;
  });
  router.get(LINK_PATH, (ctx) => {
    ctx.set('Upgrade', LINK_PROTOCOL);
    ctx.status = 426;
    ctx.body = `expected the header Upgrade: ${LINK_PROTOCOL}, on a connection with no requests in flight\n`;
  });
  router.post(INVITATION_PATH, async (ctx) => {
    const invitation = await bodyOf(ctx.req, invitationSchema, 'configuration', options);
    const { status, reason } = 'status' in invitation ? invitation : await invited(invitation);
    ctx.status = status;
    ctx.body = `${reason}\n`;
  });
  if (onQuery === undefined) return;
  router.post(QUERY_PATH, async (ctx) => {
    const query = await bodyOf(ctx.req, querySchema, 'question', options);
    ctx.status = 'status' in query ? query.status : 200;
    ctx.type = 'status' in query ? 'text' : 'json';
    // Koa would compare an object with `Response`, which makes Node.js load all of fetch.
    ctx.body = 'status' in query ? `${query.reason}\n` : JSON.stringify(await onQuery(query));
  });
}

async function bodyOf<T>(
  request: IncomingMessage,
  schema: z.ZodType<T>,
  what: string,
  { clock, timeouts }: PeerRoutesOptions,
): Promise<T | LinkRejection> {
  // Without a Content-Length, the body could be unbounded.
  const length = Number(request.headers['content-length'] ?? Infinity);
  if (!(length <= MAX_INVITATION_BODY)) {
    return { status: 413, reason: `expected a Content-Length of at most ${MAX_INVITATION_BODY}` };
  }
  const timer = new AwakeTimer(clock, timeouts.request, () => request.destroy());
  try {
    return parseJson(schema, what, await text(request));
  } catch (error) {
    if (error instanceof MalformedError) return { status: 400, reason: error.message };
    return { status: 408, reason: 'the body did not arrive in time' };
  } finally {
    timer.cancel();
  }
}
