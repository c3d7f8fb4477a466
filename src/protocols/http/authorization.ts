/** Turns a missing token or permission into an HTTP error. */

import { quote } from '../../base/observe/quote.ts';
import type { Client } from '../../service/auth/access.ts';
import type { Authenticator, Remote } from '../../service/auth/authenticator.ts';
import { HttpProblem, rejection } from './errors.ts';

/** Browsers prompt for a user name and password only if `Basic` comes first. */
const CHALLENGE = { 'WWW-Authenticate': 'Basic realm="Quorate", charset="UTF-8", Bearer realm="Quorate"' };

/** Throws an HttpProblem if authentication fails. */
export function requireClient(
  authenticator: Authenticator,
  authorization: string | undefined,
  allowsBasic: boolean,
  socket?: Remote,
): Client {
  const result = authenticator.clientOf(authorization, allowsBasic, socket);
  if (!('code' in result)) return result;
  const { code, reason } = result;
  throw code === 'token-needed'
    ? new HttpProblem(code, reason, { headers: CHALLENGE })
    : rejection(code, reason);
}

const VERBS = { read: 'read', add: 'change', assign: 'assign a plan to' };

/** Throws an HttpProblem unless the client has `right` on all counters with the prefix `names`. */
export function authorize(client: Client, right: keyof typeof VERBS, names: string): void {
  if (client.may(right, names)) return;
  const what = names === '' ? 'all counters' : quote(names);
  const prefixes = client.permissions?.[right]?.map(quote).join(' or ') ?? '';
  const others = prefixes === '' ? '' : `, only names that start with ${prefixes}`;
  throw rejection('not-allowed', `the token ${quote(client.name)} may not ${VERBS[right]} ${what}${others}`);
}

export function authorizeAdmin(client: Client): void {
  if (!client.may('admin', ''))
    throw rejection('not-allowed', `this requires an admin token, which ${quote(client.name)} is not`);
}
