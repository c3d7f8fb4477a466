/** An event must reach the trace before its effect becomes visible to others. */

import test from 'ava';
import type { Transport } from '../../src/consensus/cluster/messages.ts';
import { NO_ACKS } from '../../src/consensus/register/acks.ts';
import type { Store } from '../../src/consensus/store/store.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import type { TraceEvent } from '../../src/service/trace/events.ts';
import { TraceRecorder } from '../../src/service/trace/recorder.ts';
import { MemoryDisk, MemoryStore } from '../consensus/store/memory-store.ts';

function traced() {
  const log: string[] = [];
  let held: string[] = [];
  const tracing = new TraceRecorder(
    {
      note: (_counter, { event }: TraceEvent) => held.push(event),
      flush: () => {
        log.push(...held);
        held = [];
      },
    },
    'a',
  );
  return { log, tracing, held: () => held };
}

const REGISTER = { promise: { epoch: 1, term: 0, round: 1, node: 'a' }, vote: null, chosen: null };

test('a write is traced before it starts, and its flush after it completes', (t) => {
  const { log, tracing, held } = traced();
  const under: (() => void)[] = [];
  const memory: Store = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'disk'), {
    complete: (finish) => {
      log.push('the disk writes');
      under.push(finish);
    },
  });
  const store = tracing.store(memory);
  store.write(
    {
      counters: [{ counter: 'hits', register: REGISTER }],
      allPending: [],
      shared: null,
      membership: null,
    },
    () => t.deepEqual(held(), ['flushed'], 'traced before anything that depends on it'),
  );
  t.deepEqual(log, ['writing', 'flushing', 'the disk writes']);
  t.deepEqual(held(), []);
  for (const finish of under) finish();
  t.plan(3);
});

test('the trace is flushed before a frame is sent', (t) => {
  const { log, tracing } = traced();
  const transport: Transport = tracing.transport({ send: () => log.push('sends') });
  tracing.link('link up', 'b');
  transport.send('b', [], NO_ACKS);
  t.deepEqual(log, ['link up', 'sends']);
});

test('a local read is flushed to the trace immediately', (t) => {
  const { log, tracing } = traced();
  tracing.shown('hits', null);
  t.deepEqual(log, ['shown']);
});
