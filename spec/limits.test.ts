/** The relations between limits that the code relies on. */
import test from 'ava';
import * as limits from '../src/limits.ts';
import { linkTimings } from '../src/transport/timings.ts';

const slowest = linkTimings(limits.MAX_NODES);

const RELATIONS = {
  'a key outlasts every delayed command that has it':
    limits.KEYED_COMMAND_TIMEOUT_MS < limits.MIN_RETENTION_MS,
  'a generated key has a valid retention': limits.GENERATED_KEY_RETENTION_MS >= limits.MIN_RETENTION_MS,
  'exports and reports leave surveys to imports and purging':
    2 * (limits.EXPORT_SLOTS.together[0] + limits.REPORT_SLOTS.together[0]) <= limits.MAX_CONCURRENT_SURVEYS,
  'a claim outlasts every gossip interval':
    limits.CLAIM_TTL_TICKS > Math.max(slowest.gossipInterval, slowest.gossipIntervalAfterLink),
  'an outbox has room for many pages': 8 * limits.BYTES_PER_PAGE <= limits.MAX_OUTBOX_BYTES,
  'a full frame has room for one more page':
    limits.FRAME_TARGET_BYTES + limits.BYTES_PER_PAGE + limits.MAX_STATE_BYTES < limits.MAX_FRAME_BYTES,
  'a counter has meters for an old and a new plan': limits.MAX_METERS >= 2 * limits.MAX_LIMITS,
  'the sum of two times is a safe integer': Number.isSafeInteger(2 * (limits.MAX_TIME_MS - 1)),
  'the verdicts of one batch fit in a state': limits.MAX_BATCH_VERDICTS_BYTES <= limits.MAX_VERDICTS_BYTES,
  'a purge waits for twice the difference between two synchronized clocks':
    limits.CLOSING_DELAY_MS >= 4 * limits.MAX_CLOCK_SKEW_MS,
  'the longest increment fits in its body': limits.MAX_DIGITS < limits.MAX_INCREMENT_BODY,
  'two percent-encoded names fit in a URL': 2 * 3 * limits.MAX_NAME_BYTES < limits.MAX_URL_BYTES,
  'the longest URL fits in the headers': limits.MAX_URL_BYTES < limits.MAX_HEADER_BYTES,
  'the escaped names of an all-or-nothing request fit in its body':
    limits.MAX_ALL_OR_NOTHING * 6 * limits.MAX_NAME_BYTES < limits.MAX_ALL_OR_NOTHING_BODY,
  'an escaped name and the largest amount fit in a line of a batch':
    6 * limits.MAX_NAME_BYTES + limits.MAX_DIGITS < limits.MAX_BATCH_LINE,
  'the longest line of a backup can be imported': limits.MAX_BACKUP_LINE_BYTES < limits.MAX_IMPORT_BODY,
  'a script ends before its thread counts as hung':
    limits.SCRIPT_WALL_LIMIT_MS < limits.SCRIPT_THREAD_TIMEOUT_MS,
  'a reservation outlasts the round that it waits for':
    limits.MAX_RESERVING_ROUND_MS < limits.MIN_RESERVATION_TICKS * limits.TICK_MS,
  'no timeout follows the distance beyond what proxies are told to wait':
    limits.REQUEST_ROUND_TRIPS * limits.MAX_DISTANCE_MS < 10_000,
  'a link survives a late heartbeat': limits.HEARTBEAT_TIMEOUT_MS > 2 * limits.HEARTBEAT_INTERVAL_MS,
  'probes replace heartbeats': limits.LINK_PROBE_INTERVAL_MS < limits.HEARTBEAT_INTERVAL_MS,
  'the group commit delay is shorter than a tick': limits.GROUP_COMMIT_DELAY_MS < limits.TICK_MS,
  'the window of the hottest counters consists of whole intervals':
    limits.TOP_WINDOW_MS % limits.TOP_INTERVAL_MS === 0,
};

for (const [title, isTrue] of Object.entries(RELATIONS)) test(title, (t) => t.true(isTrue));
