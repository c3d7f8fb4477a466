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

/** Throws an HttpProblem unless the client has `right` on all counters with the prefix `names`. */
export function authorize(client: Client, right: 'read' | 'add' | 'assign', names: string): void {
  if (!client.may(right, names)) throw rejection('not-allowed', client.denial(right, names));
}

export function authorizeAdmin(client: Client): void {
  if (!client.may('admin', ''))
    throw rejection(
      'not-allowed',
      `the token ${quote(client.name)} needs the admin permission for this request`,
    );
}
