/** The source of all randomness in the tests. It is fixed, so a commit can only fail for what it has changed. `npm run search` tries others. */
export const SEED = parseSeed(process.env.QUORATE_SEED);

/** Throws for a typo, which would otherwise repeat other cases than the ones that failed. */
export function parseSeed(text: string | undefined): number {
  if (text === undefined || text === '') return 1;
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new RangeError(`QUORATE_SEED must be an integer from 1 to 999999999, but is "${text}"`);
}
