/** The client is a separate package, so it repeats the limits of a node that it depends on. */
import test from 'ava';
import * as client from '../../clients/js/src/limits.ts';
import * as node from '../../src/base/limits.ts';
import { WATCH_HEARTBEAT_INTERVAL_MS } from '../../src/protocols/http/routes/watch.ts';
import { SCAN_TICKS } from '../../src/service/api/entry-lists.ts';

const RELATIONS = {
  'the client and a node allow the same names': client.MAX_NAME_BYTES === node.MAX_NAME_BYTES,
  'the client and a node allow the same keys': client.MAX_KEY_BYTES === node.MAX_KEY_BYTES,
  'the client and a node allow the same amounts': client.MAX_DIGITS === node.MAX_OPERATION_DIGITS,
  'the client knows the default TTL of a hold': client.HOLD_TTL_MS === node.DEFAULT_HOLD_TTL_MS,
  'a node serves the pages that the client asks for':
    client.PAGE_SIZE <= Math.min(node.COUNTERS_PER_LIST, node.ENTRIES_PER_LIST),
  'a node accepts as many requests as a batch has': client.MAX_BATCH <= node.MAX_BATCHED_REQUESTS,
  'a node remembers a sequence for as long as the client may use it':
    client.SEQUENCE_BACKDATE_MS + client.SEQUENCE_USE_MS + client.MAX_TIMEOUT_MS < node.SEQUENCE_RETENTION_MS,
  'a page of holds ends before the client gives up on it':
    SCAN_TICKS * node.TICK_MS < client.ATTEMPT_TIMEOUT_MS,
  'a watch survives a late heartbeat': client.WATCH_IDLE_TIMEOUT_MS > 2 * WATCH_HEARTBEAT_INTERVAL_MS,
};

for (const [title, isTrue] of Object.entries(RELATIONS)) test(title, (t) => t.true(isTrue));
