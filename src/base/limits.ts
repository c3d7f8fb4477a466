/**
 * The limits that users see, and those that several folders share. Any other constant is beside the code that uses it. A suffix such
 * as _MS, _TICKS or _BYTES gives the unit. spec/base/limits.test.ts asserts the relations between limits, and runtime/memory.ts lowers
 * some of them in a small container.
 */

/** One timer drives almost all timeouts, which are counted in ticks of this length. Shorter ticks cost idle CPU. */
export const TICK_MS = 10;

export function ticks(milliseconds: number): number {
  return Math.max(1, Math.ceil(milliseconds / TICK_MS));
}

// Counters and operations

/** Decimal digits in one increment. */
export const MAX_DIGITS = 1_000;
/** Operations that one node submits to one counter in a single batch. */
export const OPERATIONS_PER_BATCH = 1_000;
/** Decimal digits in an operation's amount or bound. The state stores such values once per node. */
export const MAX_OPERATION_DIGITS = 30;
/** The longest rate limit window: ten years. */
export const MAX_WINDOW_MS = 315_360_000_000;
/** The bound on timestamps and durations, so that the sum of two is still a safe integer. */
export const MAX_TIME_MS = 2 ** 52;
/**
 * The meters (windows and token buckets) that a counter can have at the same time: enough for an old and a new plan with
 * MAX_LIMITS each. The state stores them once per node.
 */
export const MAX_METERS = 8;
/** A policy's `history`, in months or years. */
export const MAX_HISTORY = 36;
/** For how many of its own lengths a period can be kept: an hour, for one year more than MAX_HISTORY. */
export const MAX_KEPT_PERIODS = (MAX_HISTORY + 1) * 366 * 24;
/** The closed periods without lines that a counter keeps of each unit. */
export const MAX_CLOSED_PERIODS = 64;
/**
 * The meters of a value, including its closed periods. Those with lines are exempt from MAX_CLOSED_PERIODS, and each change of
 * anchor can add one.
 */
export const MAX_STORED_METERS = 2_048;
/** The `max` of a limit that only counts. It is far above any amount or total that an operation allows. */
export const UNLIMITED = 2n ** 160n;
/** The lines of a period, one per plan. */
export const MAX_LINES = 16;
export const MAX_PLAN_NAME_BYTES = 64;
/** The grants that have something left. As many again are kept after they end with something unused. */
export const MAX_GRANTS = 256;
/** The grants of a value, including the spent ones that a refund could restore. */
export const MAX_STORED_GRANTS = 4 * MAX_GRANTS;
/** How long a grant is remembered after it expires. */
export const GRANT_RETENTION_MS = 35 * 86_400_000;
/** How many runs of charges with the same plan and payer a refund can undo, unless the latest charge has more. */
export const REFUNDABLE_RUNS = 16;
/** How long a customer's activity is kept, and a revocation whose grant hasn't arrived. */
export const ACTIVITY_RETENTION_MS = 400 * 86_400_000;
export const MAX_NOTE_BYTES = 200;
/** A period is final this long after it and its holds have ended, which is far more than two clocks may differ by. */
export const FINAL_AFTER_MS = 60_000;
/** How far a hold can be extended past the end of a period with history, whose invoice has to wait for it. */
export const MAX_HOLD_OVERRUN_MS = 86_400_000;
/** The percentages in `warn`. */
export const MAX_THRESHOLDS = 4;
/** The live overrides of a customer. */
export const MAX_OVERRIDES = 8;
/** A customer's subscription and overrides, which travel with every vote. It fits the longest that can be written. */
export const MAX_ASSIGNMENT_BYTES = 8_192;
/** The length of a calendar's ID. The longest IANA time zone has 32 characters. */
export const MAX_CALENDAR_BYTES = 64;
/**
 * The size of a state on 25 nodes with all of its parts at their limits. Nothing enforces it: it follows from the other
 * limits, as spec/counter/state-size.slow.test.ts checks. An assignment, periods with history and credits add to it, and so can a backup
 * that was edited to have longer amounts.
 */
export const MAX_STATE_BYTES = 160_000;
/** A row is kept for this long after it expires. */
export const PURGE_DELAY_MS = 60_000;
/** Rate limits in one operation, each with its own window. */
export const MAX_LIMITS = 4;
/** How many meters a token without `assign` can bring a protected counter to. The rest are reserved for its plan. */
export const MAX_RESTRICTED_METERS = MAX_METERS - MAX_LIMITS;

// Idempotency keys and holds

/** The length of an idempotency key or of a hold's ID. */
export const MAX_KEY_BYTES = 255;
/** How long an idempotency key or a hold is remembered: by default and at most, and at least. */
export const MAX_RETENTION_MS = 86_400_000;
export const MIN_RETENTION_MS = 120_000;
/** A sequence is remembered for this long after its UUID was created, and after its last new number. */
export const SEQUENCE_RETENTION_MS = 3_600_000;
/** How long the hold of a client's job or of a gateway's request is remembered after its expiry, which is how long a commit is retried. */
export const JOB_RETENTION_MS = 3_600_000;
/** How far a sequence's UUID may be ahead of the cluster time. */
export const MAX_SEQUENCE_LEAD_MS = 10_000;
/** The default number of entries that a node stores before it rejects new keys. */
export const DEFAULT_MAX_ENTRIES = 50_000_000;
/** The content of one entry. It fits a hold that names the other counters of an all-or-nothing request, and limits the history entry. */
export const MAX_ENTRY_BYTES = 10_240;
/** Operations with a key in one batch. */
export const KEYS_PER_BATCH = 128;
/** The range of a hold's TTL, and its default. */
export const MIN_HOLD_TTL_MS = 1_000;
export const MAX_HOLD_TTL_MS = 86_400_000;
export const DEFAULT_HOLD_TTL_MS = 60_000;
/** No mix of TTLs needs more groups of holds, unless a clock goes back. */
export const MAX_EXPIRING_GROUPS = 128;
/** The counters in one all-or-nothing request. */
export const MAX_ALL_OR_NOTHING = 16;

// HTTP

/** Bytes in an increment's body, including whitespace around the digits. */
export const MAX_INCREMENT_BODY = 2_048;
/** Bytes in the body of an all-or-nothing request: enough for MAX_ALL_OR_NOTHING names, fully escaped. */
export const MAX_ALL_OR_NOTHING_BODY = 65_536;
/** Bytes in a POST /config body: enough for MAX_NODES addresses. */
export const MAX_CONFIG_BODY = 65_536;
/** The length of a counter name after percent-decoding. LMDB allows keys of up to 1,978 bytes. */
export const MAX_NAME_BYTES = 512;
/** In one call of Envoy's rate limit service. */
export const MAX_DESCRIPTORS_PER_CALL = 64;
/** The length of a request's path and query: enough for two maximum-length names, fully percent-encoded. */
export const MAX_URL_BYTES = 4_096;
/** The size of a request line and its headers. */
export const MAX_HEADER_BYTES = 16_384;
/** The number of header fields in a request that node:http parses. */
export const MAX_HEADER_FIELDS = 1_000;
/** How long a client may take to send the headers of a request, and again to send the body. */
export const REQUEST_TIMEOUT_MS = 10_000;
/** Requests in flight on one connection. Further requests wait in the socket. */
export const MAX_PIPELINED = 256;
/** Unparsed input, request bodies and unsent output, across all HTTP connections. */
export const MAX_HTTP_BUFFERED_BYTES = 67_108_864;
/** A client that stops reading is disconnected after this long. With Redis, that applies only once the connection is ending. */
export const SEND_TIMEOUT_MS = 30_000;
/** An idle HTTP connection is closed after this long. */
export const KEEP_ALIVE_MS = 65_000;
/** After responding early, the node keeps reading for this long, so that the client receives the response. */
export const LINGER_MS = 1_000;

// Redis protocol

/** The size of one command, and its number of arguments. An MSET of 10,000 of the longest names fits. */
export const MAX_COMMAND_BYTES = 8_388_608;
export const MAX_ARGUMENTS = 32_768;
/** One argument. It also limits a script together with its arguments, and a command that a script calls. */
export const MAX_ARGUMENT_BYTES = 65_536;
/** The arguments of EVAL, and of a command that a script calls. */
export const MAX_SCRIPT_ARGUMENTS = 4_096;
/** A command that is sent as a line of text. */
export const MAX_INLINE_BYTES = 1_048_576;
/** Commands between MULTI and EXEC. Their operations are submitted together. */
export const MAX_TRANSACTION = OPERATIONS_PER_BATCH;
/** The keys in those commands, including duplicates, and their total size. They stay in memory until EXEC. */
export const MAX_TRANSACTION_KEYS = MAX_ARGUMENTS;
export const MAX_TRANSACTION_BYTES = MAX_COMMAND_BYTES;
/** The length of a SCAN or CONFIG GET pattern: twice the longest name with every character escaped. */
export const MAX_PATTERN_BYTES = 4 * MAX_NAME_BYTES;
/** A script that hasn't been able to commit for this long fails, and changes nothing. */
export const SCRIPT_QUEUE_TIMEOUT_MS = 5_000;
/** The CPU time of a script, or of a transaction's scripts on one key, and the elapsed time on a busy machine. */
export const SCRIPT_CPU_LIMIT_MS = 1_000;
export const SCRIPT_WALL_LIMIT_MS = 3_000;
/** The Lua heap of the slow script thread. */
export const MAX_SCRIPT_HEAP_BYTES = 67_108_864;
/** The replies of a transaction's scripts on one key, and any string that a script passes to `redis` or `cjson`. */
export const MAX_SCRIPT_STRING_BYTES = 1_048_576;
export const MAX_SCRIPT_REPLY_DEPTH = 128;
/** With this much output unread, a Redis client's commands wait or are rejected. That is at least 1.4 million integer replies. */
export const MAX_OUTPUT_BYTES = 33_554_432;
/** Memory held by all Redis connections combined. Above it, the largest give up unfinished commands, or are disconnected. */
export const MAX_REDIS_CLIENTS_BYTES = 134_217_728;
/** Keys in the reply to KEYS. With the longest names, that is about 5 MB. */
export const MAX_KEYS_LISTED = 10_000;

// gRPC connections

/** A request, before and after decompression. Envoy can copy 60 KiB of an end user's headers into each descriptor. */
export const MAX_GRPC_MESSAGE_BYTES = 1_048_576;
/** Open calls on one connection. This is the default of Envoy's circuit breaker. */
export const MAX_GRPC_STREAMS = 1_024;
/** Memory held by the open calls of all connections. Above it, the largest are disconnected. */
export const MAX_GRPC_BUFFERED_BYTES = 134_217_728;

// Tokens

/** Tokens per node, and prefixes per permission of a token. Every request searches its token's prefixes. */
export const MAX_TOKENS = 10_000;
export const MAX_PREFIXES = 100;
export const MAX_TOKENS_FILE_BYTES = 4_194_304;
/** The period to which a token's allowances of new counters and keys apply. */
export const ALLOWANCE_PERIOD_MS = 60_000;
/**
 * How privileged a token is when tokens compete for a resource. `global` is an admin, or has a permission for all counters.
 * `nested` has a prefix inside another token's, as a customer's is inside that of the billing job. The rest are `service`.
 */
export const RANKS = { global: 0, service: 1, nested: 2 } as const;

/** How a resource is divided. The lists are indexed by rank. */
export interface PoolLimits {
  /** What the tokens of a rank and of all less privileged ones may hold together. */
  readonly together: readonly [number, number, number];
  /** What one token may hold, and what the clients of a node without tokens may. */
  readonly each: readonly [number, number, number];
  readonly anonymous: number;
}

/** One token may hold half of `total`, and each rank leaves an eighth to the one above it. */
export function sharesOf(total: number): PoolLimits {
  const part = (eighths: number) => Math.ceil((total * eighths) / 8);
  return { together: [total, part(7), part(6)], each: [part(4), part(4), part(4)], anonymous: total };
}

// Policies

/** The policies in a file, and their plans in all. Each plan that is in use has its own metrics. */
export const MAX_POLICIES = 1_000;
export const MAX_PLANS = 10_000;
export const MAX_POLICIES_FILE_BYTES = 4_194_304;

// The cluster

/** Nodes in a cluster. Each has a link to every other. */
export const MAX_NODES = 128;
/** The minimum length of the shared secret. */
export const MIN_SECRET_BYTES = 32;
/** After this long, a lookup is reported as failed and nothing waits for it. A late answer still counts. */
export const LOOKUP_TIMEOUT_MS = 2_000;

// Client connections

/** The cap on client connections, however many descriptors there are, because each one takes memory. */
export const MAX_CLIENTS = 65_536;
/** A connection must be idle for this long before it can be evicted, because its next request may be in transit. */
export const MIN_IDLE_MS = 100;

/** Connections that the kernel holds for a port. In a longer queue, an overloaded node would find only clients that have given up. */
export const LISTEN_BACKLOG = 511;

// Links between nodes

/** A link that has sent nothing for this long sends an empty frame. */
export const HEARTBEAT_INTERVAL_MS = 150;
/** Two clocks agree if they differ by at most this much. It is the default of CockroachDB's --max-offset. */
export const MAX_CLOCK_SKEW_MS = 500;
/** The default and the minimum of --peer-timeout. It spans several heartbeats, so that one may be late. */
export const DEFAULT_PEER_TIMEOUT_MS = 500;
/** Above this cluster size, link timings grow in proportion, so that heartbeats cost each node the same CPU. */
export const UNSCALED_NODES = 10;

/** The factor by which timings grow in a cluster of this size. */
export function scaleOf(nodes: number): number {
  return Math.max(1, nodes / UNSCALED_NODES);
}

/** Entries in a link's table of node IDs. Both sides rely on it, so changing it needs a new protocol version. */
export const NODE_TABLE_SIZE = 1_024;
/** Frames are split at this size, so that one peer's queued messages don't block the event loop for long. */
export const FRAME_TARGET_BYTES = 1_048_576;
/** How often a node offers its configuration to a peer that has never had a link. */
export const GOSSIP_INTERVAL_MS = 1_000;

// Partial failures

/** The time between a link's probes. It is just below HEARTBEAT_INTERVAL_MS, so that they replace its heartbeats. */
export const LINK_PROBE_INTERVAL_MS = 125;
/** No distance on Earth explains a longer round trip, even with jitter. */
export const MAX_DISTANCE_MS = 400;
/** Scheduling and the clocks' resolution can make round trips differ by this much. */
export const DISTANCE_NOISE_MS = 4;
/** A link is slow if it is this much above a multiple of its distance, and of the best-connected node's delay to a majority. */
export const SLOW_DELAY_MS = 40;
export const SLOW_DELAY_FACTOR = 3;
/** How long a slow node must be fast before it is trusted again. */
export const SLOW_COOLDOWN_MS = 10_000;
/** A link that is lost again this soon after it was reopened counts as slow. */
export const FLAPPING_LINK_MS = 2_000;

// Timeouts and distance (docs/internals/protocol.md, "Timeouts")

/** The defaults of --commit-timeout and --read-timeout among nodes that are close together. */
export const COMMIT_TIMEOUT_TICKS = ticks(1_000);
export const READ_TIMEOUT_TICKS = ticks(5_000);
/** No message is sent again before this many round trips. */
export const RETRY_ROUND_TRIPS = 2;
/** What a short query to a peer adds: TCP, TLS, the challenge-response and the request. */
export const QUERY_ROUND_TRIPS = 4;

// Paxos

/** The range of the adaptive retry timeout. */
export const MIN_ADAPTIVE_TIMEOUT_TICKS = ticks(200);
export const MAX_ADAPTIVE_TIMEOUT_TICKS = ticks(2_000);

// Leadership

/** The highest priority for leading that a node can have. */
export const MAX_PRIORITY = 100;
/** How long a nominee has to take over. */
export const HANDOVER_TIMEOUT_TICKS = ticks(2_000);

// Load

/** An event loop is busy if it works for this share of the time. */
export const BUSY_UTILIZATION = 0.7;
/** Requests that may wait at one node. Further requests are rejected as overloaded. */
export const MAX_WAITING = 20_000;
/** The share by which commits, voids and extensions of holds may exceed that limit, and those on counters in flight. */
export const URGENT_HEADROOM = 1 / 8;
/**
 * Counters with work in flight at one node, for its own clients or for peers. A 202 ends the request but not the work,
 * so MAX_WAITING alone doesn't bound it. At the limit, writes to other counters are rejected as overloaded.
 */
export const MAX_IN_FLIGHT = MAX_WAITING;
/** The same limit while the disk is slow or the inboxes are long. More work would only wait, and be resent to each new leader. */
export const MAX_IN_FLIGHT_WHILE_SLOW = 2_048;
/** A flush that takes this long marks the disk as slow. A write needs two or three flushes within the commit timeout. */
export const SLOW_DISK_TICKS = ticks(500);
/** A change that nothing waits for is flushed after this long, or once this many counters have such changes. */
export const LAZY_FLUSH_TICKS = ticks(100);
export const LAZY_FLUSH_SIZE = 2_048;

// Catch-up

/** Records that a node examines for one page. Reading a page blocks the event loop. */
export const COUNTERS_PER_PAGE = 2_048;
/** The approximate size of the states in one page or advance. It must stay well below MAX_OUTBOX_BYTES. */
export const BYTES_PER_PAGE = 524_288;

// Export and import

/** The exports and the usage reports that one node runs at a time. Each pins the memtables for as long as its client reads. */
export const EXPORT_SLOTS: PoolLimits = { together: [3, 0, 0], each: [2, 0, 0], anonymous: 2 };
export const REPORT_SLOTS: PoolLimits = { together: [6, 5, 2], each: [2, 2, 1], anonymous: 2 };
/** An export is aborted after this long, because LMDB can't reuse freed pages while a snapshot is open. */
export const MAX_SNAPSHOT_AGE_MS = 3_600_000;
/** Records that an export reads before it yields to other requests. */
export const EXPORTED_PER_TURN = 64;
/** Characters that an export or a report collects before it sends them, because each piece costs both ends a system call. */
export const MIN_PIECE_LENGTH = 32_768;
/** Counters that one request can restore, and as many entries. Each takes a round of consensus. */
export const COUNTERS_PER_IMPORT = 1_000;
/** Bytes in the body of such a request. */
export const MAX_IMPORT_BODY = 2_097_152;
/** One line of a backup. It fits MAX_HOLD_GROUPS groups that each use 72 meters, or MAX_STORED_METERS periods with one plan each. */
export const MAX_BACKUP_LINE_BYTES = 1_310_720;

// Loads

/** Rows in one request. */
export const LOAD_ROWS = 1_000;
/** The writes of a load, or of a deletion by prefix, that a node has in flight at a time. A live write may have to wait for that many. */
export const BULK_WRITES_AT_ONCE = 125;
/** For how long a load that adds can be continued. Each of its rows takes a key for that long. */
export const LOAD_RETENTION_MS = 35 * 86_400_000;
/** The share of --max-keys at which loads stop, so that live traffic can still store its keys. */
export const LOAD_KEY_SHARE = 0.9;

// Watches, lists and batches

/** Watches open at one node. */
export const MAX_WATCHERS = 1_000;
/** Counters in one page of a list. */
export const COUNTERS_PER_LIST = 1_000;
/** Counters that a list or a sum reads before it yields to other requests. */
export const LISTED_PER_TURN = 128;
/** A `paged` sum, ranking or deletion ends after this long, well within a client's timeout for an attempt, or after this many records. */
export const PAGED_SCAN_MS = 150;
export const RECORDS_PER_PAGED_SCAN = 32_768;
/** Holds, grants or entries of activity in one page of a list. */
export const ENTRIES_PER_LIST = 1_000;
/** Lists and sums in progress at one node. Each can scan all counters. Lists of entries have as many again. */
export const MAX_CONCURRENT_LISTS = 128;
/** Counters in one batch request. */
export const COUNTERS_PER_BATCH = 1_000;
/** Requests in one `POST /counters/batch`, which is as many as a connection may pipeline, and the bytes of its body. */
export const MAX_BATCHED_REQUESTS = MAX_PIPELINED;
export const MAX_BATCHED_REQUESTS_BODY = 262_144;
/** Characters in one line of a batch request: enough for the longest name, JSON-escaped, and the largest amount. */
export const MAX_BATCH_LINE = 8_192;

// Statistics and the dashboard

/** Statistics count at most this many counters with pending increments. More would stall the node for too long. */
export const MAX_PENDING_SCAN = 10_000;
/** The size of a peer's response to a dashboard query. */
export const MAX_DASHBOARD_RESPONSE_BYTES = 262_144;
/** `GET /top` covers this window, which moves in steps of one interval. */
export const TOP_WINDOW_MS = 60_000;
export const TOP_INTERVAL_MS = 5_000;
/** The length of the lists of `GET /top`. */
export const DEFAULT_TOP = 20;
export const MAX_TOP = 500;
/** The resolution of `GET /status/history`. */
export const HISTORY_INTERVAL_MS = 2_000;

// The process

/** The smallest container that a node is tested in. */
export const MIN_MEMORY_BYTES = 256_000_000;
/** The nodes that `quorate/server` runs on one event loop. */
export const MAX_EMBEDDED_NODES = 9;
