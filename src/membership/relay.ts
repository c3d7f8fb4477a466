/** Hands a posted list on to a node that can change the cluster. */
import * as z from 'zod';
import { unavailable } from '../api/reasons.ts';
import type { ConfigRequest, ConfigResult } from '../api/service.ts';
import type { Address } from '../cluster/configuration.ts';
import { FORWARDED_CHANGE_TIMEOUT_MS } from '../limits.ts';
import type { RequestPeer } from '../transport/peer-client.ts';

const report = z.object({ actors: z.array(z.string()), epoch: z.int().min(1) });

/** The beginning of the reason of a conflict that passes by itself. */
export const STILL_CHANGING = 'the nodes are still carrying the counters over after the last change';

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
  const present = reportIn((await requestPeer(to, '/config', { authorization }))?.body);
  const isInForce =
    present?.actors.length === addresses.length && present.actors.every((one) => addresses.includes(one));
  if (present === null || !isInForce) return refusal;
  return handOn(requestPeer, to, { ...request, epoch: request.epoch ?? present.epoch });
}

/** Posts the request to `to`, and reads the outcome from the text of its answer. */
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
    timeoutMs: FORWARDED_CHANGE_TIMEOUT_MS,
  });
  const reason =
    answer?.body.trim() ?? `no answer from ${to}; the change may still happen, or not: GET /config tells`;
  switch (answer?.status) {
    case 200: {
      const [, note] = reason.split('\n');
      return { type: 'configured', self: to, changed: !reason.startsWith('configured already'), note };
    }
    case 202:
      return { type: 'changing', reason };
    case 400:
      return { type: 'unidentified', reason };
    case 409:
      return { type: 'conflict', reason, isPassing: reason.startsWith(STILL_CHANGING) };
    case 428:
      return { type: 'unconfirmed', reason };
    case 520:
    case undefined:
      return { type: 'undecided', reason };
    default:
      return unavailable(reason);
  }
}

function reportIn(body = ''): z.infer<typeof report> | null {
  try {
    return report.safeParse(JSON.parse(body)).data ?? null;
  } catch {
    return null;
  }
}
