/** Hands a posted list on to a node that can change the cluster. */
import * as z from 'zod';
import { unavailable } from '../api/reasons.ts';
import type { ConfigRequest, ConfigResult } from '../api/service.ts';
import type { Address } from '../cluster/configuration.ts';
import { isErrorCode } from '../error-codes.ts';
import { FORWARDED_CHANGE_TIMEOUT_MS } from '../limits.ts';
import type { RequestPeer } from '../transport/peer-client.ts';

const report = z.object({ actors: z.array(z.string()), epoch: z.int().min(1) });

/** The JSON response to POST /config: `changed` and `note` with 200, `reason` with 202, and otherwise a problem. */
const result = z
  .object({
    changed: z.boolean(),
    note: z.string(),
    reason: z.string(),
    code: z.string().refine(isErrorCode),
    detail: z.string(),
  })
  .partial();

/**
 * Asks `to` to take this refused node in again, if `request` is the list that is in force there. Another list may come
 * from an old start script, and must undo no change: then the answer is `refusal`.
 */
export async function relay(
  requestPeer: RequestPeer,
  to: Address,
  request: ConfigRequest,
  refusal: ConfigResult,
): Promise<ConfigResult> {
  const { addresses, authorization } = request;
  // The token goes only to a node that the operator has named.
  if (!addresses.includes(to)) return refusal;
  const present = parse(report, (await requestPeer(to, '/config', { authorization }))?.body);
  const isInForce =
    present?.actors.length === addresses.length && present.actors.every((one) => addresses.includes(one));
  if (present === null || !isInForce) return refusal;
  return handOn(requestPeer, to, { ...request, epoch: request.epoch ?? present.epoch });
}

/** Posts the request to `to`, and converts its response back into an outcome. */
export async function handOn(
  requestPeer: RequestPeer,
  to: Address,
  request: ConfigRequest,
): Promise<ConfigResult> {
  const { addresses: actors, forget, epoch, authorization } = request;
  const json = { actors, forget, epoch };
  const answer = await requestPeer(to, '/config', {
    json,
    authorization,
    accept: 'application/json',
    timeoutMs: FORWARDED_CHANGE_TIMEOUT_MS,
  });
  if (answer === null)
    return { type: 'undecided', reason: `${to} did not respond; outcome unknown, check GET /config` };
  const {
    changed = true,
    note,
    code,
    detail,
    reason = detail ?? answer.body.trim(),
  } = parse(result, answer.body) ?? {};
  if (answer.status === 200) return { type: 'configured', self: to, changed, note };
  if (answer.status === 202) return { type: 'changing', reason };
  switch (code) {
    case 'bad-request':
    case 'address-mismatch':
      return { type: 'unidentified', reason };
    case 'config-conflict':
    case 'change-in-progress':
      return { type: 'conflict', reason, isPassing: code === 'change-in-progress' };
    case 'epoch-required':
      return { type: 'unconfirmed', reason };
    case 'outcome-unknown':
      return { type: 'undecided', reason };
    default:
      return unavailable(reason);
  }
}

function parse<T>(schema: z.ZodType<T>, body = ''): T | null {
  try {
    return schema.safeParse(JSON.parse(body)).data ?? null;
  } catch {
    return null;
  }
}
