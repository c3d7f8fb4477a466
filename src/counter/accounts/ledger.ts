/**
 * What a period has besides its meter under a policy with history (docs/internals/protocol.md, "Accounts"). Limits say what may
 * happen next, and operators change them freely. Lines say what happened, and only usage changes them.
 */
import { type ByteReader, type ByteWriter, MalformedError } from '../../bytes.ts';
import { MAX_LINES, MAX_PLAN_NAME_BYTES, UNLIMITED } from '../../limits.ts';

/** An amount, by what paid for it. Only `over` is ever negative in a whole period, after a refund. */
export interface Split {
  /** Paid by the plan's allowance. */
  readonly included: bigint;
  /** Paid by credits. */
  readonly credited: bigint;
  /** Left for the invoice. */
  readonly over: bigint;
}

/** A period's usage under one plan. */
export interface Line extends Split {
  /** An opaque label. */
  readonly plan: string;
}

/** All fields but `lines` are for admission. The meter's `used` is their `included`. */
export interface Ledger extends Omit<Split, 'included'> {
  /** The limit under which the period last admitted an amount. */
  readonly allowance: bigint;
  /** That of the period's latest hold, or of a later addition if that is higher. Omitted without a hold that is billed in this unit. */
  readonly overage?: bigint;
  /** What resets have taken off the meter's `used`. Only a period without lines needs it for its total. */
  readonly waived: bigint;
  /** At most MAX_LINES, in order of first use. Empty if the period isn't of the billing unit, and in a summary. */
  readonly lines: readonly Line[];
}

export const EMPTY_LEDGER: Ledger = { credited: 0n, over: 0n, allowance: 0n, waived: 0n, lines: [] };

/** `ledger`, which has no `overage`, with this one if it is given. */
export function withOverage(ledger: Ledger, overage: bigint | undefined): Ledger {
  if (overage === undefined) return ledger;
  const { credited, over, allowance, waived, lines } = ledger;
  return { credited, over, allowance, waived, lines, overage };
}

export function totalOf({ included, credited, over }: Split): bigint {
  return included + credited + over;
}

/** `amount`, clamped. If the bounds cross, `lowest` wins. */
export function between(lowest: bigint, amount: bigint, highest: bigint): bigint {
  const capped = amount < highest ? amount : highest;
  return capped > lowest ? capped : lowest;
}

/**
 * Decides who pays. A positive amount takes from the allowance, then uses up earlier refunds, then takes from the credits, and
 * the rest is over. A negative one lowers a positive `over`, then `included`, and makes `over` negative with the rest.
 *
 * @param included What the period has taken from the allowance so far, as `over` is what it has beyond it.
 */
export function splitOf(
  amount: bigint,
  included: bigint,
  over: bigint,
  allowance: bigint,
  credits: bigint,
): Split {
  if (amount < 0n) {
    const refunded = between(0n, -amount - (over > 0n ? over : 0n), included);
    return { included: -refunded, credited: 0n, over: amount + refunded };
  }
  const covered = between(0n, amount, allowance - included);
  if (covered === amount) return { included: amount, credited: 0n, over: 0n };
  const credited = between(0n, amount - covered + (over < 0n ? over : 0n), credits);
  return { included: covered, credited, over: amount - covered - credited };
}

/** Adds `split` to the line of `plan`, or to the last one if there is no room for another. */
export function withLine(lines: readonly Line[], plan: string, split: Split): readonly Line[] {
  let at = lines.length - 1;
  while (at >= 0 && (lines[at] as Line).plan !== plan) at -= 1;
  if (at < 0) at = Math.min(lines.length, MAX_LINES - 1);
  const line = lines[at];
  const { included, credited, over } = split;
  if (line === undefined) return [...lines, { plan, included, credited, over }];
  const sum = {
    plan: line.plan,
    included: line.included + included,
    credited: line.credited + credited,
    over: line.over + over,
  };
  return lines.length === 1 ? [sum] : lines.with(at, sum);
}

/** A ledger starts with these flags, plus ONE_LINE times the number of its lines. */
const [HAS_CREDITED, HAS_OVER, HAS_WAIVED, IS_UNLIMITED, ONE_LINE] = [1, 2, 4, 8, 16];
/** Added to that. */
const HAS_OVERAGE = ONE_LINE * (MAX_LINES + 1);

/**
 * A line starts with twice the position of its plan in `labels`, plus 1 if its amounts follow. They don't if they are those of
 * admission, as in most periods. The first line with a plan adds it to `labels`, which all periods of a value share.
 */
export function encodeLedger(to: ByteWriter, ledger: Ledger, used: bigint, labels: string[]): void {
  const { credited, over, allowance, overage, waived, lines } = ledger;
  const flags =
    (credited === 0n ? 0 : HAS_CREDITED) +
    (over === 0n ? 0 : HAS_OVER) +
    (waived === 0n ? 0 : HAS_WAIVED) +
    (allowance === UNLIMITED ? IS_UNLIMITED : 0);
  to.natural(flags + ONE_LINE * lines.length + (overage === undefined ? 0 : HAS_OVERAGE));
  if (overage !== undefined) to.integer(overage === UNLIMITED ? 0n : overage + 1n);
  if (flags & HAS_CREDITED) to.integer(credited);
  if (flags & HAS_OVER) to.integer(over);
  if (flags & HAS_WAIVED) to.integer(waived);
  if ((flags & IS_UNLIMITED) === 0) to.integer(allowance);
  for (const line of lines) {
    const known = labels.indexOf(line.plan);
    const hasAmounts = line.included !== used || line.credited !== credited || line.over !== over;
    to.natural(2 * (known < 0 ? labels.push(line.plan) - 1 : known) + (hasAmounts ? 1 : 0));
    if (known < 0) to.text(line.plan);
    if (hasAmounts) for (const amount of [line.included, line.credited, line.over]) to.integer(amount);
  }
}

export function decodeLedger(from: ByteReader, used: bigint, labels: string[]): Ledger {
  const head = from.choice(2 * HAS_OVERAGE, 'flags of a period');
  const cap = head < HAS_OVERAGE ? null : decodeUsage(from);
  const credited = head & HAS_CREDITED ? decodeUsage(from) : 0n;
  const over = head & HAS_OVER ? from.integer('overage') : 0n;
  const waived = head & HAS_WAIVED ? decodeUsage(from) : 0n;
  const allowance = head & IS_UNLIMITED ? UNLIMITED : decodeUsage(from);
  const lines = new Array<Line>(Math.floor((head % HAS_OVERAGE) / ONE_LINE));
  for (let at = 0; at < lines.length; at += 1) {
    const start = from.choice(2 * (labels.length + 1), 'plan of a line');
    if (start >> 1 === labels.length) labels.push(from.label('plan of a line', MAX_PLAN_NAME_BYTES));
    const plan = labels[start >> 1] as string;
    lines[at] =
      start & 1
        ? { plan, included: from.integer('line'), credited: from.integer('line'), over: from.integer('line') }
        : { plan, included: used, credited, over };
  }
  const ledger = { credited, over, allowance, waived, lines };
  return cap === null ? ledger : withOverage(ledger, cap === 0n ? UNLIMITED : cap - 1n);
}

export function decodeUsage(from: ByteReader): bigint {
  const used = from.integer('usage of a limit');
  if (used < 0n) throw new MalformedError('usage of a limit', 'at least 0', used);
  return used;
}
