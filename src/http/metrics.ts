/** The metrics of `GET /metrics`. docs/reference.md explains each one to operators. */
import { readdirSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import manifest from '../../package.json' with { type: 'json' };
import type { Metrics, ProtocolMetrics } from '../api/metrics.ts';
import type { NodeService } from '../api/service.ts';
import type { Metric } from '../observe/prometheus.ts';
import { maxDescriptors } from '../observe/ulimit.ts';

export function metricsOf(service: NodeService, metrics: Metrics): readonly Metric[] {
  return [...requestMetrics(metrics), ...nodeMetrics(service, metrics), ...processMetrics()];
}

function requestMetrics({ http, redis }: Metrics): readonly Metric[] {
  const protocols = Object.entries({ http, redis });
  const times = (of: 'changeTimes' | 'readTimes') =>
    protocols.map(([protocol, served]) => [{ protocol }, served[of]] as const);
  const reads = (protocol: string, served: ProtocolMetrics) =>
    Object.entries(served.reads).flatMap(([consistency, outcomes]) =>
      Object.entries(outcomes).map(
        ([outcome, count]) => [{ protocol, consistency, outcome }, count] as const,
      ),
    );
  return [
    {
      name: 'quorate_increments_total',
      help: 'Total number of increments and other writes, by outcome.',
      type: 'counter',
      samples: protocols.flatMap(([protocol, { changes }]) =>
        Object.entries(changes).map(([outcome, count]) => [{ protocol, outcome }, count] as const),
      ),
    },
    {
      name: 'quorate_reads_total',
      help: 'Total number of reads, by consistency level and outcome.',
      type: 'counter',
      samples: protocols.flatMap(([protocol, served]) => reads(protocol, served)),
    },
    {
      name: 'quorate_increment_duration_seconds',
      help: 'Write latency, from receiving the complete request to its outcome.',
      type: 'histogram',
      samples: times('changeTimes'),
    },
    {
      name: 'quorate_read_duration_seconds',
      help: 'Latency of linearizable reads.',
      type: 'histogram',
      samples: times('readTimes'),
    },
    {
      name: 'quorate_waiting_requests',
      help: 'Number of writes and linearizable reads in flight.',
      type: 'gauge',
      samples: protocols.map(([protocol, { waiting }]) => [{ protocol }, waiting]),
    },
  ];
}

function nodeMetrics(service: NodeService, metrics: Metrics): readonly Metric[] {
  const { epoch, nodes, leavers } = service.configuration();
  const { ready, claimedBy } = service.readiness();
  const { counters, led, pending } = service.stats();
  const { isSynchronized, wallOffset } = service.clockStatus();
  const peers = nodes.filter(({ address }) => address !== service.self);
  const seconds = (time = '') => Date.parse(time) / 1_000;
  return [
    gauge('quorate_ready', 'Whether the node can serve writes and linearizable reads.', {
      value: Number(ready),
    }),
    gauge('quorate_claimed_by_other_cluster', 'Whether another cluster lists this node as a member.', {
      value: Number(claimedBy !== undefined),
    }),
    gauge('quorate_clock_synchronized', "Whether a majority has confirmed the node's cluster time.", {
      value: Number(isSynchronized),
    }),
    gauge('quorate_clock_offset_seconds', 'The local wall clock minus cluster time.', {
      value: wallOffset / 1_000,
    }),
    gauge('quorate_counters', 'Approximate number of counters stored on the node.', { value: counters }),
    gauge('quorate_led_counters', 'Number of cached counters that the node leads.', { value: led }),
    gauge(
      'quorate_pending_counters',
      'Number of counters with increments recorded on this node but not yet committed.',
      {
        value: pending,
      },
    ),
    {
      name: 'quorate_link_up',
      help: 'Whether the link to the peer is up.',
      type: 'gauge',
      samples: peers.map(({ address, reachableSince }) => [
        { peer: address },
        Number(reachableSince !== undefined),
      ]),
    },
    {
      name: 'quorate_link_changed_timestamp_seconds',
      help: 'Unix time at which the link to the peer last came up or went down.',
      type: 'gauge',
      samples: peers.map(({ address, reachableSince, unreachableSince }) => [
        { peer: address },
        seconds(reachableSince ?? unreachableSince),
      ]),
    },
    gauge('quorate_epoch', 'Current configuration number, incremented by each membership change.', {
      value: epoch,
    }),
    {
      name: 'quorate_carried_over_ratio',
      help: 'State transfer progress of each node since the last membership change, from 0 to 1.',
      type: 'gauge',
      samples: nodes.map(({ address, carriedOver }) => [{ node: address }, carriedOver]),
    },
    gauge('quorate_undrained_leavers', 'Number of removed nodes that still have pending increments.', {
      value: leavers.filter(({ drained }) => !drained).length,
    }),
    {
      name: 'quorate_flush_duration_seconds',
      help: 'Latency of journal writes, including the flush.',
      type: 'histogram',
      samples: [[{}, metrics.flushTimes]],
    },
    {
      name: 'quorate_journal_written_bytes_total',
      help: 'Bytes written to the journal.',
      type: 'counter',
      samples: [[{}, metrics.journalBytes]],
    },
    gauge('quorate_build_info', 'Always 1, labeled with the Quorate version.', {
      value: 1,
      labels: { version: manifest.version },
    }),
  ];
}

/** Empty without TLS, so that an alert on the expiry never fires for such a node. */
export function tlsMetrics(expiresAt: Date | null): readonly Metric[] {
  if (expiresAt === null) return [];
  const help = "Unix time of the earliest expiry in the node's TLS certificate chain.";
  return [
    gauge('quorate_tls_certificate_expiry_timestamp_seconds', help, { value: expiresAt.getTime() / 1_000 }),
  ];
}

function processMetrics(): readonly Metric[] {
  const { user, system } = process.cpuUsage();
  const { rss, heapUsed } = process.memoryUsage();
  return [
    counter('process_cpu_seconds_total', 'Total user and system CPU time in seconds.', (user + system) / 1e6),
    gauge('process_resident_memory_bytes', 'Resident memory size in bytes.', { value: rss }),
    gauge('process_start_time_seconds', 'Start time of the process since the Unix epoch in seconds.', {
      value: performance.timeOrigin / 1_000,
    }),
    ...descriptors(),
    gauge('nodejs_heap_size_used_bytes', 'JavaScript heap in use, in bytes.', { value: heapUsed }),
    counter(
      'nodejs_eventloop_active_seconds_total',
      'Total time that the event loop was busy, in seconds.',
      performance.eventLoopUtilization().active / 1_000,
    ),
  ];
}

/** Cached, because querying the limit takes about 2 ms. */
let descriptorLimit: number | null = null;

/** File descriptor metrics, available only on Linux. */
function descriptors(): readonly Metric[] {
  if (process.platform !== 'linux') return [];
  descriptorLimit ??= maxDescriptors();
  return [
    gauge('process_open_fds', 'Open file descriptors.', { value: readdirSync('/proc/self/fd').length }),
    gauge('process_max_fds', 'Maximum number of open file descriptors.', { value: descriptorLimit }),
  ];
}

function gauge(
  name: string,
  help: string,
  { value, labels = {} }: { readonly value: number; readonly labels?: Readonly<Record<string, string>> },
): Metric {
  return { name, help, type: 'gauge', samples: [[labels, value]] };
}

function counter(name: string, help: string, value: number): Metric {
  return { name, help, type: 'counter', samples: [[{}, value]] };
}
