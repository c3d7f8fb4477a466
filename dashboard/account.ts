/** Puts a customer's grants, overrides and activity into words. It doesn't use the DOM, so the CLI prints the same tables. */
import { digits, escapeName } from './format.ts';
import { instant, listFields, type Override } from './plan.ts';

type Amount = bigint | string;
type Time = Date | string;

/** An item of `GET /counter/NAME/credits`. */
export interface Grant extends Readonly<Record<'amount' | 'used' | 'expired' | 'revoked' | 'left', Amount>> {
  readonly id: string | null;
  readonly time: Time | null;
  readonly expires: Time | null;
}

/** An item of `GET /counter/NAME/activity`. */
export interface Change {
  readonly time: Time;
  readonly token: string | null;
  readonly note: string | null;
  readonly type: string;
  readonly id?: string;
  readonly subscription?: object;
  readonly override?: Omit<Override, 'id'> | null;
  readonly previous?: Amount;
  readonly value?: Amount;
  readonly amount?: Amount;
  readonly revoked?: Amount;
  readonly expires?: Time | null;
}

/** It rounds down, so that `--at` with a printed time never selects a backup from after the change. */
export const timeOf = (time: Time) =>
  `${instant(1_000 * Math.floor(new Date(time).getTime() / 1_000), 'UTC')} UTC`;
const amountOf = (amount: Amount = '0') => digits(`${amount}`);

export const GRANT_HEADINGS = ['Grant', 'Granted', 'Amount', 'Used', 'Expired', 'Revoked', 'Left', 'Expires'];

export function grantRow({ id, time, amount, used, expired, revoked, left, expires }: Grant): string[] {
  return [
    id === null ? '(imported)' : escapeName(id),
    time === null ? '–' : timeOf(time),
    ...[amount, used, expired, revoked, left].map(amountOf),
    expires === null ? 'never' : timeOf(expires),
  ];
}

export const OVERRIDE_HEADINGS = ['Override', 'Effect', 'Ends'];

export function overrideRow(override: Override): string[] {
  const { id, until, ignored = [] } = override;
  const unused = ignored.length === 0 ? '' : ` (no effect at present: ${ignored.join(', ')})`;
  return [id, `${effectOf(override)}${unused}`, until === undefined ? 'never' : timeOf(until)];
}

export function effectOf({ raise, cap, blocked }: Omit<Override, 'id'>): string {
  const parts = [
    blocked && 'block',
    raise && `raise to ${listFields(raise)}`,
    cap && `cap at ${listFields(cap)}`,
  ];
  return parts.filter(Boolean).join('; ');
}

export const ACTIVITY_HEADINGS = ['Time', 'By', 'Change', 'Note'];

export function activityRow(change: Change): string[] {
  return [timeOf(change.time), change.token ?? '–', describe(change), escapeName(change.note ?? '')];
}

function describe({
  type,
  id = '',
  subscription,
  override,
  previous,
  value,
  amount,
  revoked,
  expires,
}: Change): string {
  const name = escapeName(id);
  if (type === 'subscription') {
    const fields = listFields({ plan: '(the default)', ...subscription });
    return `Set the subscription to ${fields}`;
  }
  if (type === 'override' && !override) return `Ended the override ${name}`;
  if (type === 'override' && override)
    return `Set the override ${name}: ${effectOf(override)}${override.until ? `, until ${timeOf(override.until)}` : ''}`;
  if (type === 'grant') {
    const less = amountOf(revoked) === '0' ? '' : `, less ${amountOf(revoked)} that were revoked first`;
    return `Granted ${amountOf(amount)} credits as ${name}${expires ? `, until ${timeOf(expires)}` : ''}${less}`;
  }
  if (type === 'revocation') return `Revoked ${amountOf(revoked)} credits of ${name}`;
  if (type === 'reset')
    return `Reset the quota, and the value from ${amountOf(previous)} to ${amountOf(value)}`;
  return type === 'erase' ? 'Erased the customer' : type;
}
