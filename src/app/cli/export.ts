/** `quorate export`: writes a backup of all counters. */

import { randomUUID } from 'node:crypto';
import { createWriteStream, fstatSync, rmSync } from 'node:fs';
import { open as openFile, realpath, rename, stat } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { dirname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { setImmediate } from 'node:timers/promises';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import type { StreamedResponse } from '../../base/net/http-client.ts';
import { makePrivate, PRIVATE_MODE } from '../../base/runtime/private-file.ts';
import { type Address, foundersOf, syncDirectory } from '../../consensus/index.ts';
import { COUNTER_MACHINE } from '../../counter/machine.ts';
import { backupOf } from '../../service/backup/export.ts';
import { BackupParser, writeBackup } from '../../service/backup/file.ts';
import { EXIT_CODES } from './exit.ts';
import { failOver } from './failover.ts';
import { hasAllCounters, OneCluster, waitForTransfer } from './members.ts';
import { formatCounters, formatRecords, formatStale, ProgressLine } from './output.ts';
import { streamFrom, UnavailableError, withRetries } from './request.ts';
import type { Target, Targets } from './targets.ts';

export interface ExportFlags {
  readonly node: Targets;
  readonly output?: string;
  readonly json?: true;
  readonly local?: true;
  /** The data directory of a stopped node. */
  readonly data?: string;
  readonly clock?: Clock;
}

type File = AsyncIterable<Buffer | string>;

interface Exported {
  /** The node or the data directory. */
  readonly source: string;
  readonly summary: BackupParser['summary'];
  /** Nodes that did not respond. */
  readonly unreachable: readonly Address[];
  /** The counters that damage is known to affect. */
  readonly stale?: readonly string[];
}

export async function exportCounters(options: ExportFlags): Promise<void> {
  const { output, data } = options;
  const {
    source,
    summary,
    unreachable,
    stale = [],
  } = await (data === undefined ? fromNode(options) : fromDirectory(data, options));
  const { counters, entries, incomplete, damaged, partial } = summary;
  const damage = { ...(damaged > 0 && { damaged, stale }), ...(partial && { partial }) };
  if (options.json && output !== undefined)
    console.log(JSON.stringify({ counters, entries, incomplete, output, unreachable, ...damage }));
  console.error(`Exported ${formatRecords(summary)}.`);
  if (options.local || data !== undefined)
    console.error(`This is the local data of ${source}, which may be stale.`);
  if (incomplete > 0)
    console.error(
      `The node lacks recent keys or holds of ${formatCounters(incomplete)}, so a retry may count again after a restore. Their usage history may lack old periods too.`,
    );
  if (unreachable.length > 0)
    console.error(
      `${unreachable.join(', ')} did not respond in time, so the export lacks any increments that are still pending there (status 202).`,
    );
  if (damaged === 0 && !partial) return;
  console.error(
    damaged > 0 ? formatStale(stale) : 'The node had not yet copied all counters from the others.',
  );
  console.error(
    'The export is incomplete. It has all that was readable, so give `quorate restore` the other exports and your latest backup too.',
  );
  process.exitCode = EXIT_CODES.damaged;
}

/** Verifies the backup while it writes it, so that a backup that `quorate import` would reject never replaces a good one. */
async function save(file: File, { output, clock }: ExportFlags): Promise<Exported['summary']> {
  const parser = new BackupParser();
  const { summary } = parser;
  const progress = new ProgressLine(clock);
  async function* shown() {
    for await (const chunk of parser.verified(file)) {
      const share = (summary.counters + summary.entries) / Math.max(1, summary.size);
      progress.show(formatRecords(summary), Math.min(1, share));
      yield chunk;
    }
  }
  try {
    await writeOutput(shown(), output);
  } finally {
    progress.end();
  }
  return summary;
}

/** Writes to stdout, or replaces the file `output` once `content` is complete. */
export function writeOutput(content: File, output: string | undefined): Promise<void> {
  if (output !== undefined) return replaceFile(output, content);
  // The shell has created or emptied such a file for this output. One that it appends to serves other purposes too.
  if (fstatSync(process.stdout.fd).size === 0) makePrivate(process.stdout.fd);
  return pipeline(content, process.stdout, { end: false }).catch(explainClosed);
}

const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

/** Replaces the file atomically and durably, so that a failed export leaves the previous backup in place. */
async function replaceFile(output: string, content: File): Promise<void> {
  const previous = await stat(output).catch(() => null);
  if (previous?.isDirectory()) throw new Error(`${output} is a directory. Give --output the name of a file`);
  // A rename would replace the device or pipe itself.
  if (previous?.isFile() === false) return pipeline(content, createWriteStream(output));
  const path = previous === null ? output : await realpath(output);
  // Unique, because scheduled exports can overlap.
  const part = `${path}.${randomUUID().slice(0, 8)}.part`;
  const discard = () => rmSync(part, { force: true });
  const interrupted = (signal: NodeJS.Signals) => {
    discard();
    process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.once(signal, interrupted);
  try {
    const file = await openFile(part, 'wx', PRIVATE_MODE).catch((cause: unknown) => {
      throw new Error(`--output needs a directory that exists, and in which you can create files`, { cause });
    });
    await pipeline(content, file.createWriteStream({ flush: true }));
    await rename(part, path);
    await syncDirectory(dirname(path));
  } finally {
    discard();
    for (const signal of SIGNALS) process.off(signal, interrupted);
  }
}

/** Explains a closed output, as after `quorate export | head`. */
function explainClosed(error: unknown): never {
  const isClosed = error instanceof Error && 'code' in error && error.code === 'EPIPE';
  throw isClosed ? new Error('the output was closed before all counters were written') : error;
}

interface Download {
  readonly what: string;
  readonly open: (node: Target, signal?: AbortSignal) => Promise<StreamedResponse>;
}

/**
 * Streams a response from one of the nodes to `write`. A snapshot doesn't outlive its connection, so an interrupted download
 * has to start over. A pipe can't, so it fails instead of getting parts of two snapshots.
 */
export async function download<T>(
  { node: nodes, output, clock }: Pick<ExportFlags, 'node' | 'output' | 'clock'>,
  { what, open }: Download,
  write: (body: File, node: Target, headers: IncomingHttpHeaders) => Promise<T>,
): Promise<T> {
  const cluster = new OneCluster(nodes, clock);
  const isFile = output !== undefined && (await stat(output).catch(() => null))?.isFile() !== false;
  let firstNode: Target | undefined;
  let wasInterrupted = false;
  const attempt = async (node: Target, signal?: AbortSignal) => {
    await cluster.expect(node);
    firstNode ??= node;
    const response = await open(node, isFile ? signal : undefined);
    const interrupted = (error: unknown) => {
      wasInterrupted = true;
      const cause = isFile && signal?.aborted ? 'the node stopped responding' : (error as Error).message;
      const message = `the ${what} from ${node} was interrupted and is incomplete: ${cause}; the node's log may have the cause`;
      return isFile ? new UnavailableError(message) : new Error(message);
    };
    async function* body() {
      try {
        yield* response.body;
      } catch (error) {
        throw interrupted(error);
      }
    }
    try {
      return await write(body(), node, response.headers);
    } catch (error) {
      // A proxy can end its response normally after the node's has broken off.
      throw (error as { code?: unknown }).code === 'truncated' ? interrupted(error) : error;
    } finally {
      response.body.destroy();
    }
  };
  const tryAll = () => failOver(nodes, attempt, clock);
  return tryAll().catch(async (error: unknown) => {
    if (!(error instanceof UnavailableError) || firstNode === undefined) throw error;
    // Nodes can't take a snapshot while a state transfer is in progress.
    if (!wasInterrupted && !(await waitForTransfer(firstNode, clock))) throw error;
    return isFile ? withRetries(tryAll, new Set(), clock) : tryAll();
  });
}

function fromNode(options: ExportFlags): Promise<Exported> {
  const { node: nodes, local } = options;
  const path = local ? '/export?consistency=local' : '/export';
  const open: Download['open'] = (node, signal) => streamFrom(node, path, signal);
  return download(options, { what: 'export', open }, async (body, source, headers) => {
    // A node that is empty or still joining would serve its local copy too, which would then replace a good backup.
    if (local && nodes.length > 1 && !(await hasAllCounters(source)))
      throw new UnavailableError(`${source} may lack counters; to export it anyway, list no other node`);
    const unreachable = String(headers['counter-unreachable'] ?? '').split(', ');
    return { source, summary: await save(body, options), unreachable: unreachable.filter(Boolean) };
  });
}

async function fromDirectory(directory: string, options: ExportFlags): Promise<Exported> {
  const { withStoredSnapshot } = await import('./stopped-node.ts');
  let damaged = 0;
  const report = ({ message }: Error) => {
    damaged += 1;
    console.error(`Damaged: ${message}`);
  };
  return withStoredSnapshot(COUNTER_MACHINE, directory, report, async (snapshot, self, membership, stale) => {
    // Damage may have taken the record that the restore had finished.
    if (membership?.backup !== undefined && !membership.isRestored && damaged === 0)
      throw new Error(`${directory} has only a part of a backup, because its restore did not finish`);
    const cluster = foundersOf(membership);
    const backup = backupOf(snapshot, {
      cluster,
      self,
      now: Date.now(),
      isSynchronized: false,
      stale,
      isDamaged: damaged > 0,
    });
    const provenance = {
      consistency: 'local',
      source: directory,
      address: membership?.address,
      damaged: () => damaged,
      clock: SYSTEM_CLOCK,
    } as const;
    const file = writeBackup(provenance, backup, () => setImmediate());
    return { source: directory, summary: await save(file, options), unreachable: [], stale: stale.names };
  });
}
