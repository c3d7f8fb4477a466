/** `quorate credits grant`, `revoke` and `show`. */
import { type Grant, isDuplicate } from '../../client/src/credits.ts';
import { type Print, type RequestOptions, withClient } from './counters.ts';
import { table } from './output.ts';

export function grant(
  name: string,
  id: string,
  amount: bigint,
  options: RequestOptions & { readonly expires?: string },
): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.grantCredits(name, id, amount, { expires: options.expires });
    const { expires, revoked } = result;
    const until = expires === null ? '' : ` until ${expires.toISOString()}`;
    report(print, `granted ${amount}${until}${revoked === null ? '' : ', and since revoked'}`, result);
  });
}

export function revoke(name: string, id: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.revokeCredits(name, id);
    const { amount, revoked } = result;
    const what = amount === 0n ? 'revoked an ID that was never granted' : `revoked ${revoked} of ${amount}`;
    report(print, what, result);
  });
}

/** An operator who is wrongly told "already granted" would grant again with another ID. */
function report(print: Print, what: string, grant: Grant): void {
  const isOld = isDuplicate(grant);
  print(`${isOld ? 'already ' : ''}${what} (credits left: ${grant.left})`, grant);
  if (grant.replayed && !isOld)
    console.error(
      'quorate: the request was retried; the ID counts once, whether this command or an earlier one used it first',
    );
}

export function show(name: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const found = await quorate.credits(name);
    const rows = found.credits.map(({ left, expires }) => [`${left}`, expires?.toISOString() ?? 'never']);
    const details = rows.length === 0 ? '' : `\n${table([['LEFT', 'EXPIRES'], ...rows])}`;
    print(`Credits left: ${found.left}${details}`, found);
  });
}
