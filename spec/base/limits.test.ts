/** The relations between limits that the code relies on. */

import test from 'ava';
import {
  BYTES_PER_PAGE,
  DEFAULT_PEER_TIMEOUT_MS,
  EXPORT_SLOTS,
  FRAME_TARGET_BYTES,
  HEARTBEAT_INTERVAL_MS,
  LINK_PROBE_INTERVAL_MS,
  MAX_ALL_OR_NOTHING,
  MAX_ALL_OR_NOTHING_BODY,
  MAX_BACKUP_LINE_BYTES,
  MAX_BATCH_LINE,
  MAX_CLOCK_SKEW_MS,
  MAX_DIGITS,
  MAX_DISTANCE_MS,
  MAX_HEADER_BYTES,
  MAX_IMPORT_BODY,
  MAX_INCREMENT_BODY,
  MAX_LIMITS,
  MAX_METERS,
  MAX_NAME_BYTES,
  MAX_NODES,
  MAX_STATE_BYTES,
  MAX_TIME_MS,
  MAX_URL_BYTES,
  MIN_RETENTION_MS,
  REPORT_SLOTS,
  SCRIPT_WALL_LIMIT_MS,
  TICK_MS,
  TOP_INTERVAL_MS,
  TOP_WINDOW_MS,
} from '../../src/base/limits.ts';
import { MIN_RESERVATION_TICKS, REQUEST_ROUND_TRIPS } from '../../src/consensus/cluster/environment.ts';
import { GROUP_COMMIT_DELAY_MS } from '../../src/consensus/engine/group-commit.ts';
import { CLAIM_TTL_TICKS } from '../../src/consensus/membership/admission.ts';
import { CLOSING_DELAY_MS } from '../../src/consensus/sync/purge.ts';
import { MAX_CONCURRENT_SURVEYS } from '../../src/consensus/sync/snapshots.ts';
import { MAX_FRAME_BYTES } from '../../src/consensus/transport/channel.ts';
import { MAX_OUTBOX_BYTES } from '../../src/consensus/transport/outbox.ts';
import { linkTimings } from '../../src/consensus/transport/timings.ts';
import { BUDGETS } from '../../src/counter/state/budgets.ts';
import { KEYED_COMMAND_TIMEOUT_MS } from '../../src/counter/state/state.ts';
import { GENERATED_KEY_RETENTION_MS } from '../../src/protocols/http/routes/all-or-nothing.ts';
import { MAX_RESERVING_ROUND_MS } from '../../src/protocols/resp/scripts/runner.ts';
import { SCRIPT_THREAD_TIMEOUT_MS } from '../../src/protocols/resp/scripts/threads.ts';

const slowest = linkTimings(MAX_NODES);

const RELATIONS = {
  'a key outlasts every delayed command that has it': KEYED_COMMAND_TIMEOUT_MS < MIN_RETENTION_MS,
  'a generated key has a valid retention': GENERATED_KEY_RETENTION_MS >= MIN_RETENTION_MS,
  'exports and reports leave surveys to imports and purging':
    2 * (EXPORT_SLOTS.together[0] + REPORT_SLOTS.together[0]) <= MAX_CONCURRENT_SURVEYS,
  'a claim outlasts every gossip interval':
    CLAIM_TTL_TICKS > Math.max(slowest.gossipInterval, slowest.gossipIntervalAfterLink),
  'an outbox has room for many pages': 8 * BYTES_PER_PAGE <= MAX_OUTBOX_BYTES,
  'a full frame has room for one more page':
    FRAME_TARGET_BYTES + BYTES_PER_PAGE + MAX_STATE_BYTES < MAX_FRAME_BYTES,
  'a counter has meters for an old and a new plan': MAX_METERS >= 2 * MAX_LIMITS,
  'the sum of two times is a safe integer': Number.isSafeInteger(2 * (MAX_TIME_MS - 1)),
  'the verdicts of one batch fit in a state': BUDGETS.batchVerdicts <= BUDGETS.verdicts,
  'a purge waits for twice the difference between two synchronized clocks':
    CLOSING_DELAY_MS >= 4 * MAX_CLOCK_SKEW_MS,
  'the longest increment fits in its body': MAX_DIGITS < MAX_INCREMENT_BODY,
  'two percent-encoded names fit in a URL': 2 * 3 * MAX_NAME_BYTES < MAX_URL_BYTES,
  'the longest URL fits in the headers': MAX_URL_BYTES < MAX_HEADER_BYTES,
  'the escaped names of an all-or-nothing request fit in its body':
    MAX_ALL_OR_NOTHING * 6 * MAX_NAME_BYTES < MAX_ALL_OR_NOTHING_BODY,
  'an escaped name and the largest amount fit in a line of a batch':
    6 * MAX_NAME_BYTES + MAX_DIGITS < MAX_BATCH_LINE,
  'the longest line of a backup can be imported': MAX_BACKUP_LINE_BYTES < MAX_IMPORT_BODY,
  'a script ends before its thread counts as hung': SCRIPT_WALL_LIMIT_MS < SCRIPT_THREAD_TIMEOUT_MS,
  'a reservation outlasts the round that it waits for':
    MAX_RESERVING_ROUND_MS < MIN_RESERVATION_TICKS * TICK_MS,
  'no timeout follows the distance beyond what proxies are told to wait':
    REQUEST_ROUND_TRIPS * MAX_DISTANCE_MS < 10_000,
  'a link survives a late heartbeat': DEFAULT_PEER_TIMEOUT_MS > 2 * HEARTBEAT_INTERVAL_MS,
  'probes replace heartbeats': LINK_PROBE_INTERVAL_MS < HEARTBEAT_INTERVAL_MS,
  'the group commit delay is shorter than a tick': GROUP_COMMIT_DELAY_MS < TICK_MS,
  'the window of the hottest counters consists of whole intervals': TOP_WINDOW_MS % TOP_INTERVAL_MS === 0,
};

for (const [title, isTrue] of Object.entries(RELATIONS)) test(title, (t) => t.true(isTrue));
