/** HTTP routes for other nodes: to open a link, to say hello without one, to identify this node, to invite it. */
import type { IncomingMessage } from 'node:http';
import { addAbortSignal } from 'node:stream';
import { text } from 'node:stream/consumers';
import type Router from '@koa/router';
import * as z from 'zod';
import { MalformedError } from '../bytes.ts';
import { addressSchema, configurationSchema, factsSchema, parseJson } from '../codec/configuration.ts';
import { ERROR_HEADER, PEER_REJECTED } from '../error-codes.ts';
import { MAX_INVITATION_BODY, MAX_NODES, PEER_REQUEST_TIMEOUT_MS } from '../limits.ts';
import type { Security } from '../net/security.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { LinkAcceptor } from './accept.ts';
import { INVITATION_PATH, type Invitation } from './gossip.ts';
import { FORBIDDEN, HELLO_HEADER, LINK_PROTOCOL, type Rejection } from './hello.ts';
import { HELLO_PATH } from './hello-exchange.ts';
import { QUERY_PATH, type QueryHandler, querySchema } from './queries.ts';

/** Takes an invitation to a cluster, or refuses it. `status` and `reason` are the answer. */
export type Invited = (invitation: Invitation) => Promise<Rejection>;

const invitationSchema = z.object({
  address: addressSchema,
  configuration: configurationSchema,
  ...factsSchema.shape,
  cluster: z.array(addressSchema).min(1).max(MAX_NODES),
});

interface PeerRoutesOptions {
  readonly nonce: string;
  readonly id: () => NodeId;
  readonly reception: LinkAcceptor;
  readonly security: Security;
  readonly invited: Invited;
  readonly onQuery: QueryHandler | undefined;
}

export const NONCE_PATH = '/peer/nonce';
export const ID_PATH = '/peer/id';

export function addPeerRoutes(
  router: Router,
  { nonce, id, reception, security, invited, onQuery: asked }: PeerRoutesOptions,
): void {
  router.use('/peer', async (ctx, next) => {
    const refusal = security.rejectionReason(ctx.req.socket);
    if (refusal === null) await next();
    else {
      ctx.status = FORBIDDEN;
      ctx.body = `${refusal}\n`;
    }
    if (ctx.status >= 400) ctx.set(ERROR_HEADER, PEER_REJECTED);
  });
  router.get(HELLO_PATH, (ctx) => {
    const { answer, refusal } = reception.judge(ctx.req);
    if (answer !== null) ctx.set(HELLO_HEADER, answer);
    ctx.status = refusal?.status ?? 200;
    ctx.body = `${refusal?.reason ?? 'hello'}\n`;
  });
  router.get(NONCE_PATH, (ctx) => {
    ctx.type = 'text/plain';
    ctx.body = nonce;
  });
  router.get(ID_PATH, (ctx) => {
    ctx.type = 'text/plain';
    ctx.body = id();
  });
  router.get('/peer/link', (ctx) => {
    ctx.set('Upgrade', LINK_PROTOCOL);
    ctx.status = 426;
    ctx.body = `expected the header Upgrade: ${LINK_PROTOCOL}, on a connection without unanswered requests\n`;
  });
  router.post(INVITATION_PATH, async (ctx) => {
    const invitation = await bodyOf(ctx.req, invitationSchema, 'configuration');
    const { status, reason } = 'status' in invitation ? invitation : await invited(invitation);
    ctx.status = status;
    ctx.body = `${reason}\n`;
  });
  if (asked === undefined) return;
  router.post(QUERY_PATH, async (ctx) => {
    const question = await bodyOf(ctx.req, querySchema, 'question');
    ctx.status = 'status' in question ? question.status : 200;
    ctx.body = 'status' in question ? `${question.reason}\n` : await asked(question);
  });
}

async function bodyOf<T>(
  request: IncomingMessage,
  schema: z.ZodType<T>,
  what: string,
): Promise<T | Rejection> {
  // Without this field, a body could be endless.
  const length = Number(request.headers['content-length'] ?? Infinity);
  if (!(length <= MAX_INVITATION_BODY)) {
    return { status: 413, reason: `expected a Content-Length of at most ${MAX_INVITATION_BODY}` };
  }
  try {
    const body = await text(addAbortSignal(AbortSignal.timeout(PEER_REQUEST_TIMEOUT_MS), request));
    return parseJson(schema, what, body);
  } catch (error) {
    if (error instanceof MalformedError) return { status: 400, reason: error.message };
    return { status: 408, reason: 'the body did not arrive in time' };
  }
}
