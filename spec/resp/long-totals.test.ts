import test from 'ava';
import { applyOperation } from '../../src/counter/operation.ts';
import { apply, lastAppliedBatch, zero } from '../../src/counter/state.ts';
import { COUNTER_COMMANDS } from '../../src/resp/counter-commands.ts';
import { asOperation } from '../../src/resp/operation.ts';
import type { CommandContext } from '../../src/resp/server-commands.ts';

const LONG = 10n ** 40n + 7n;

/** The reply as the origin works it out from the state, for a counter that HTTP has taken to LONG. */
function replyTo(command: string): string | null {
  const batch = { origin: 'a', number: { incarnation: 1, sequence: 1 } };
  const [operation] =
    COUNTER_COMMANDS[command]?.([command, 'a'], 2, { service: { now: 0 } } as CommandContext).operations.map(
      asOperation,
    ) ?? [];
  if (operation?.type !== 'step') return null;
  const state = apply(apply(zero, { ...batch, amount: LONG }, 0), { ...batch, steps: [operation.step] }, 0);
  const counted = lastAppliedBatch(state, 'a');
  return counted && operation.reply(applyOperation(counted.before, operation.step, 0), 0);
}

test('a total that is too long for steps is answered exactly, or not at all', (t) => {
  for (const command of ['GET', 'GETEX', 'GETDEL']) t.is(replyTo(command), `$41\r\n${LONG}\r\n`, command);
  t.is(replyTo('INCREX'), '-ERR increment or decrement would overflow\r\n');
});
