/** The client's limits and defaults. */

/** The default time limit for a call, including retries. */
export const TIMEOUT_MS = 5_000;
export const MIN_TIMEOUT_MS = 100;
export const MAX_TIMEOUT_MS = 600_000;
/** Another node is tried only if at least this much time is left. */
export const MIN_ATTEMPT_MS = 50;
/** The default time limit for one attempt. A cluster takes up to half a second to recover from a failed node. */
export const ATTEMPT_TIMEOUT_MS = 500;
/** Across regions, the default grows by this many round trips between the nodes, which is enough for a failover. */
export const ATTEMPT_ROUND_TRIPS = 10;
/** For that, the node must respond to a ping within this many of its own round trips (TCP, TLS and HTTP), plus the margin. */
export const PING_ROUND_TRIPS = 3;
export const PING_MARGIN_MS = 100;
/** What a retry in another region takes: a connection, the request, and a write to a busy counter. */
export const RETRY_ROUND_TRIPS = 5;
/** An all-or-nothing request takes as long as this many writes: it reads the plans, places the holds, and commits them. */
export const ALL_OR_NOTHING_STEPS = 3;
/** It may also take this many times as long as the node has recently taken to respond to another one. */
export const LATENCY_MARGIN = 2;
/** The time limit for an attempt doubles with each round over all nodes, up to this factor. */
export const MAX_ATTEMPT_FACTOR = 8;
/** The number of consecutive timers that make up the time limit for an attempt. */
export const ATTEMPT_SLICES = 10;
/** Extra time to read a response that arrived while the event loop was blocked. */
export const GRACE_MS = 10;
/** How long a node is tried last after it fails. */
export const COOLDOWN_MS = 2_000;
/** How often a single URL must lack a customer's plan before no node is taken to have it. It may be a load balancer. */
export const PLAN_ATTEMPTS = 5;
/** The initial and maximum delay of the exponential backoff after all nodes have failed. */
export const BACKOFF_MS = 20;
export const MAX_BACKOFF_MS = 1_000;
/** The maximum pause before a call that has met contention starts over. */
export const MAX_CONTENTION_BACKOFF_MS = 250;
/** How many retries may follow overloaded replies at once, and how many more each other reply and each second earn. */
export const RETRY_BUDGET = 10;
export const RETRIES_PER_REPLY = 0.1;
export const RETRIES_PER_SECOND = 1;
/** The longest pause before a call checks the retry budget again. */
export const MAX_BUDGET_PAUSE_MS = 250;

/** The time between surveys of the distances doubles from the first of these to the second. */
export const MIN_SURVEY_INTERVAL_MS = 1_000;
export const MAX_SURVEY_INTERVAL_MS = 30_000;
export const SURVEY_TIMEOUT_MS = 1_000;
/** How many round trips the client remembers for each node. */
export const ROUND_TRIP_SAMPLES = 4;
/** A node is near if its round trip is at most this much longer than that of the nearest. */
export const NEAR_MS = 10;
/**
 * With this many attempts in flight, writes go straight to a distant leader, because a follower forwards only one batch per
 * counter and round trip. With fewer, they would often have to open a connection across regions first.
 */
export const BUSY_ATTEMPTS = 16;

/** The maximum number of pending writes, of urgent ones, of new holds, of reads, and of a middleware's pending checks. */
export const MAX_CALLS = 10_000;
/** No request is sent to a node that has this many attempts in flight, or a burst would make them time out. */
export const MAX_ATTEMPTS_IN_FLIGHT = 512;
/**
 * A cluster is congested for `ms` after it has shed an attempt.
 * Of about the last `attempts`, the `initialShare` must also have failed, or the `lastingShare` if it is congested already.
 */
export const CONGESTION = {
  ms: 10_000,
  attempts: 100,
  initialShare: 0.5,
  lastingShare: 0.1,
} as const;
/** The lowest concurrency limit of a node during congestion, what each reply adds to it, and the share of it that a batch waits for. */
export const MIN_CONCURRENCY = 8;
export const CONCURRENCY_PER_REPLY = 0.25;
export const CONCURRENCY_BATCH_SHARE = 1 / 3;
/** The maximum number of reads, and of writes with a key, in flight for one counter. An all-or-nothing request counts toward its first. */
export const MAX_PER_COUNTER = 128;
/**
 * The maximum number of batches in flight to one node, and of other requests. Each uses its own connection, and the writes to
 * one slow counter must not take them all.
 */
export const MAX_REQUESTS = MAX_PER_COUNTER + 32;
/** The maximum number of new holds in flight, and of urgent writes. */
export const MAX_HOLDS_IN_FLIGHT = 1_024;
/**
 * For a while after a call has timed out, a queued one needs this many times the expected latency to be sent. Latency varies, and
 * across regions, one attempt gets only half of the time that is left.
 */
export const BACKLOG_MARGIN = 4;
export const BACKLOG_MARGIN_MS = 30_000;
/** A batch ends at this many attempts, or once their paths, bodies and keys have this many characters. */
export const MAX_BATCH = 256;
export const MAX_BATCH_LENGTH = 32_768;
/** The calls of a batch up to this size are cheap to retry on a connection each. */
export const SMALL_BATCH = 16;
/** An attempt with more characters than this is sent alone. */
export const MAX_BATCHED_LENGTH = 4_096;
/** While a node has this many batches in flight, calls gather for the next one, but for no longer than the delay. */
export const BATCHES_IN_FLIGHT = 2;
export const MAX_BATCH_DELAY_MS = 20;
/**
 * How long writes prefer the leader after it has served a batch, or this many requests within that time. They save a hop there,
 * but the calls of a client that is seldom busy stay spread out, which leaves the leader less to parse.
 */
export const LEADER_MS = 1_000;
export const LEADER_REQUESTS = 32;
/** How long requests go alone to a node that has turned a batch away. */
export const BATCH_RETRY_MS = 5_000;
/**
 * A node accepts a new sequence if its UUID is at most an hour old and at most 10 seconds ahead. Backdating the UUID makes
 * that range tolerate a fast local clock too.
 */
export const SEQUENCE_BACKDATE_MS = 600_000;
/** How long a UUID is used for new writes. With the backdating and MAX_TIMEOUT_MS, that leaves 20 minutes for a slow clock. */
export const SEQUENCE_USE_MS = 1_200_000;
/** The cluster remembers a generated key for this long after the call's timeout, but at least for the shortest time that nodes accept. */
export const KEY_MARGIN_MS = 60_000;
export const MIN_RETENTION_MS = 120_000;
/** The maximum length of an idempotency key or a hold's ID in UTF-8. */
export const MAX_KEY_BYTES = 255;
/** The maximum length of a counter name in UTF-8. */
export const MAX_NAME_BYTES = 512;
/** The maximum number of digits in the amount of a write with an idempotency key. */
export const MAX_DIGITS = 30;

/** How many counters the client remembers to be under a policy, and how many to have none. */
export const MAX_GOVERNED = 10_000;
/** How many IDs the client remembers of holds and grants that an unanswered attempt may still change. */
export const MAX_HOLDS_IN_DOUBT = 10_000;
/** The TTL that a node gives a hold by default. */
export const HOLD_TTL_MS = 60_000;
/** `withHold` extends a hold this many times per TTL, so that one extension can fail without losing the hold. */
export const EXTENSIONS_PER_TTL = 3;
/** An extension asks for at least this many times as long as the hold's last write took, up to the default TTL. */
export const LATENCIES_PER_TTL = 6;
/** How long the commit or the void of a job is retried, and the mean pause after a round in which none succeeded. */
export const SETTLE_RETRY_MS = 3_600_000;
export const SETTLE_PAUSE_MS = 1_000;
/** While no node is ready, retries are sent in place of one in this many probes. */
export const SETTLE_PROBES = 10;
/** How many placed holds, and how many holds in doubt, may wait for a retry. */
export const MAX_SETTLEMENTS = 10_000;
/** How many of each kind are retried at a time. Both together leave half of a counter's slots to first attempts. */
export const MAX_SETTLEMENTS_IN_FLIGHT = MAX_PER_COUNTER / 4;
/** How long the cluster remembers a job's hold after its expiry, if the client made up its ID. Only the retries need it. */
export const JOB_RETENTION_MS = SETTLE_RETRY_MS;
/** A failing commit is reported this long before its hold's retention ends, so that it can still be repeated. */
export const REPEAT_MS = 2_700_000;

/** How many rejected customers the middleware remembers, and the range to which it limits their Retry-After. */
export const MAX_REJECTED = 10_000;
export const REJECTED_MS = { min: 10_000, max: 3_600_000 } as const;

/** Each kind of problem is logged at most once in this time. */
export const LOG_INTERVAL_MS = 10_000;

/** How many counters of `getMany` or `addMany` are pending at a time. */
export const MANY_AT_ONCE = 500;
/** The number of counters per page of a list. */
export const PAGE_SIZE = 1_000;
/** How many watches connect at a time. A larger burst would keep the event loop busy until their attempts time out. */
export const MAX_CONNECTING_WATCHES = 64;
/** A watch that receives nothing for this long assumes that the node is hung and moves to another. */
export const WATCH_IDLE_TIMEOUT_MS = 30_000;
/** A usage report fails if its node sends nothing for this long. */
export const REPORT_IDLE_TIMEOUT_MS = 60_000;
/** The maximum length of a server-sent event, a report's row or a line of a batch's response, in characters. */
export const MAX_EVENT_LENGTH = 1_048_576;
/** After its caller has hung up, a handler has one to two times this long to fail. Then its request is charged. */
export const ABANDONED_MS = 15_000;
