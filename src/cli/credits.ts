/** `quorate credits grant`, `revoke` and `show`. */
import type { Grant } from '../../client/src/quorate.ts';
import { type RequestOptions, withClient } from './counters.ts';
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
    print(
      describe(`granted ${amount}${until}${revoked === null ? '' : ', and since revoked'}`, result),
      result,
    );
  });
}

export function revoke(name: string, id: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const result = await quorate.revokeCredits(name, id);
    const { amount, revoked } = result;
    const what = amount === 0n ? 'revoked an ID that was never granted' : `revoked ${revoked} of ${amount}`;
    print(describe(what, result), result);
  });
}

function describe(what: string, { replayed, left }: Grant): string {
  return `${replayed ? 'already ' : ''}${what} (credits left: ${left})`;
}

export function show(name: string, options: RequestOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const found = await quorate.credits(name);
    const rows = found.credits.map(({ left, expires }) => [`${left}`, expires?.toISOString() ?? 'never']);
    const details = rows.length === 0 ? '' : `\n${table([['LEFT', 'EXPIRES'], ...rows])}`;
    print(`Credits left: ${found.left}${details}`, found);
  });
}
