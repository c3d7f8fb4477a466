/** Asks other nodes on the routes that they serve to clients. */
import { type Agent, get } from 'node:http';
import { nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { DASHBOARD_PEER_TIMEOUT_MS, MAX_DASHBOARD_RESPONSE_LENGTH } from '../limits.ts';

/**
 * The answer as it was parsed from JSON; null if there is none in time. `agent` keeps connections open. So a question
 * takes a sixth of the CPU that it takes with `got`.
 */
export function askPeer(
  agent: Agent,
  peer: Address,
  path: string,
  authorization: string | undefined,
): Promise<unknown> {
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(DASHBOARD_PEER_TIMEOUT_MS);
    const headers = { Accept: 'application/json', ...(authorization === undefined ? {} : { authorization }) };
    const request = get({ ...nodeEndpoint(peer), path, agent, headers, signal }, (response) => {
      let body = '';
      response.setEncoding('utf8').on('data', (more: string) => {
        body += more;
        if (body.length > MAX_DASHBOARD_RESPONSE_LENGTH) response.destroy();
      });
      response.on('error', () => resolve(null));
      response.on('close', () =>
        resolve(response.complete && response.statusCode === 200 ? parsed(body) : null),
      );
    });
    request.on('error', () => resolve(null));
  });
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
