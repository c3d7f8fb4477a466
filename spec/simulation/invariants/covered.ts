import { isWithin } from '../../history/digits.ts';
import { describe, InvariantViolation } from '../../history/operation.ts';
import type { Sending } from '../sending.ts';

/**
 * Each increment that a node has answered 202 is covered by the watermark or by the chosen vote that it tells a read
 * round (protocol.md, "Where the code is more precise", "consistent_value, 4").
 */
export function covered({ from, counter, message, history, now }: Sending): void {
  if (message.type !== 'readReply' || message.watermark !== null) return;
  const { chosen } = message;
  const total = chosen === null ? 0n : (history.chosenVote(counter, chosen)?.state.total ?? 0n);
  for (const operation of history.recorded) {
    const { node, outcome, end, amount } = operation;
    if (outcome !== 'recorded' || node !== from || operation.counter !== counter) continue;
    // If both happened at the same moment, the read's answer was written first.
    if (end < now && !isWithin(amount, total))
      throw new InvariantViolation(`${from} conceals from a read: ${describe(operation)}`);
  }
}
