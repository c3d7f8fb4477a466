/** `quorate credits grant`, `revoke` and `show`, and `quorate activity`. */

import table from 'text-table';
import type { Grant } from '../../../clients/js/src/credits.ts';
import { isDuplicate } from '../../../clients/js/src/reply.ts';
import { ACTIVITY_HEADINGS, activityRow, GRANT_HEADINGS, grantRow } from '../../../dashboard/account.ts';
import { type Print, type RequestOptions, withClient } from './counters.ts';

interface NoteOptions extends RequestOptions {
  readonly note?: string;
}

export function grant(
  name: string,
  id: string,
  amount: bigint,
  options: NoteOptions & { readonly expires?: string },
): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.grantCredits(name, id, amount, {
      expires: options.expires,
      note: options.note,
    });
    const { expires, revoked } = result;
    const until = expires === null ? '' : ` until ${expires.toISOString()}`;
    report(
      print,
      `granted ${amount}${until}${revoked === null ? '' : `, of which ${revoked} are revoked`}`,
      result,
    );
  });
}

export function revoke(
  name: string,
  id: string,
  options: NoteOptions & { readonly amount?: bigint },
): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.revokeCredits(name, id, { amount: options.amount, note: options.note });
    const { amount, revoked } = result;
    const what =
      amount === 0n
        ? 'no grant has this ID, or it expired long ago; if one arrives, it will be revoked'
        : `revoked ${revoked} of ${amount}`;
    report(print, what, result);
  });
}

/** An operator who is wrongly told "already granted" would grant again with another ID. */
function report(print: Print, what: string, grant: Grant): void {
  const isOld = isDuplicate(grant);
  print(`${isOld ? 'already ' : ''}${what} (credits left: ${grant.left})`, grant);
  if (grant.warning !== undefined) console.error(`Warning: ${grant.warning}`);
  if (grant.replayed && !isOld)
    console.error(
      'quorate: the request was retried; the ID counts once, whether this command or an earlier one used it first',
    );
}

export function show(name: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const found = await quorate.credits(name);
    const details =
      found.grants.length === 0 ? '' : `\n\n${table([GRANT_HEADINGS, ...found.grants.map(grantRow)])}`;
    print(`Credits left: ${found.left}${details}`, found);
  });
}

export function activity(name: string, options: RequestOptions & { readonly limit: number }): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const changes = await Array.fromAsync(quorate.activity(name, { limit: options.limit }));
    const text =
      changes.length === 0 ? 'No activity.' : table([ACTIVITY_HEADINGS, ...changes.map(activityRow)]);
    print(text, { name, activity: changes });
  });
}
