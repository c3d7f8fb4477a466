import test from 'ava';
import { explain } from '../../../src/base/observe/explain.ts';

test('explain joins an error with its causes, without repeating any', (t) => {
  const deepest = new Error('ENOSPC: no space left on device, write');
  const cause = new Error('the journal cannot be written', { cause: deepest });
  t.is(
    explain(new Error('the store failed', { cause })),
    'the store failed: the journal cannot be written: ENOSPC: no space left on device, write',
  );
  const repeating = new Error(`the store failed: ${cause.message}`, { cause });
  t.is(explain(repeating), explain(new Error('the store failed', { cause })));
  t.is(explain(new Error(deepest.message, { cause: deepest })), deepest.message);
  t.is(explain(new Error('failed', { cause: 'a text' })), 'failed: a text');
  t.is(explain('a text'), 'a text');
});
