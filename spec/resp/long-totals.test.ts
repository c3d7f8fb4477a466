import test from 'ava';
import { apply, zero } from '../../src/counter/state.ts';
import { asOperation } from '../../src/resp/actions.ts';
import { COUNTER_COMMANDS } from '../../src/resp/counter-commands.ts';
import type { CommandContext } from '../../src/resp/server-commands.ts';
import { run, sumBatch } from '../counter/batches.ts';

const LONG = 10n ** 40n + 7n;

/** The reply as the origin works it out from the state, for a counter that HTTP has taken to LONG. */
function replyTo(command: string): string | null {
  const [operation] =
    COUNTER_COMMANDS[command]?.([command, 'a'], 2, { service: { now: 0 } } as CommandContext).actions.map(
      asOperation,
    ) ?? [];
  if (operation?.type !== 'operation') return null;
  const [result] = run(apply(zero, sumBatch('a', 1, LONG), 0), 0, operation.operation).results;
  return result !== undefined && 'value' in result ? operation.reply(result, 0) : null;
}

test('a total that is too long for steps is answered exactly, or not at all', (t) => {
  for (const command of ['GET', 'GETEX', 'GETDEL']) t.is(replyTo(command), `$41\r\n${LONG}\r\n`, command);
  t.is(replyTo('INCREX'), '-ERR increment or decrement would overflow\r\n');
});
