// In your own project, import from 'quorate-client'.
import { Quorate } from '../../clients/js/src/quorate.ts';

type Generate = (signal: AbortSignal) => Promise<{ text: string; tokens: number }>;

// It reads QUORATE_NODES and QUORATE_TOKEN.
const quorate = new Quorate();
/** Millionths of a dollar per token. */
const PRICES = { small: 2, large: 50 };

/** Call it from the payment webhook. The payment's ID counts once, however often it is delivered. */
export const onPayment = (org: string, paymentId: string, cents: number) =>
  quorate.grantCredits(`org:${org}`, paymentId, cents * 10_000);

/** Throws `OutOfBounds`, without calling the model, unless both the organization and the member can pay for `max` tokens. */
export function complete(org: string, user: string, model: keyof typeof PRICES, max: number, run: Generate) {
  const both = [`org:${org}`, `member:${org}/${user}`].map((name) => ({ name, amount: max * PRICES[model] }));
  return quorate.withHolds(both, {}, async ({ report, signal }) => {
    const { text, tokens } = await run(signal);
    report(tokens * PRICES[model]);
    return text;
  });
}

/** Rolls over what is left of a month's allowance for a year, and returns its overage. `month` is from 1 to 12. */
export async function bill(org: string, allowance: bigint, year: number, month: number) {
  const [name, end] = [`org:${org}`, Date.UTC(year, month)];
  const isOver = Date.now() > end + 300_000;
  const rows = (await quorate.usage(name)).periods.filter((row) => row.plan !== null && +row.end === end);
  if (!isOver || rows.some((row) => !row.final)) throw new Error('the month is not final; try again later');
  const unused = rows.reduce((left, row) => left - row.included, allowance);
  const expires = new Date(Date.UTC(year + 1, month));
  if (unused > 0n) await quorate.grantCredits(name, `rollover-${year}-${month}`, unused, { expires });
  return rows.reduce((sum, row) => sum + row.over, 0n);
}
