import test from 'ava';
import { apply, zero } from '../../../src/counter/state/state.ts';
import { asOperation } from '../../../src/protocols/resp/actions.ts';
import { COUNTER_COMMANDS } from '../../../src/protocols/resp/counter-commands.ts';
import type { CommandContext } from '../../../src/protocols/resp/definition.ts';
import { at, run, sumBatch } from '../../counter/batches.ts';

const LONG = 10n ** 40n + 7n;

/** The reply to `name` for a counter that HTTP increments have raised to LONG. */
function replyTo(command: string): string | null {
  const [operation] =
    COUNTER_COMMANDS[command]
      ?.prepare([command, 'a'], { version: 2 }, { service: { now: 0 } } as CommandContext)
      .actions.map(asOperation) ?? [];
  if (operation?.type !== 'operation') return null;
  const [result] = run(apply(zero, sumBatch('a', 1, LONG), at(0)), 0, operation.operation).results;
  return result !== undefined && 'value' in result ? operation.reply(result, 0) : null;
}

test('a total that is too large for operations can be read exactly, but not incremented', (t) => {
  for (const command of ['GET', 'GETEX', 'GETDEL']) t.is(replyTo(command), `$41\r\n${LONG}\r\n`, command);
  t.is(replyTo('INCREX'), '-ERR increment or decrement would overflow\r\n');
});
