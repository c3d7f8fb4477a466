/** `quorate check`: verifies a stopped node's data directory and suggests next steps. */

import { join } from 'node:path';
import { explain } from '../../base/observe/explain.ts';
import { type Membership, membersOf } from '../../consensus/cluster/membership.ts';
import { StoreInUseError } from '../../consensus/store/errors.ts';
import type { Checked, StoreContents } from '../../consensus/store/offline.ts';
import { COUNTER_MACHINE } from '../../counter/machine.ts';
import { formatStale } from './output.ts';

export interface CheckOptions {
  /** The parent of the data directories, as in `quorate start`. */
  readonly data: string;
  readonly json?: true;
}

/** Next steps for the operator. Each is a sentence with an optional command. */
type Advice = readonly (readonly [sentence: string, command?: string])[];

/** Returns the exit code: 0 if the data is intact, and 1 if it is damaged. */
export async function checkData(id: string, options: CheckOptions): Promise<number> {
  const { checkStore } = await import('../../consensus/store/offline.ts');
  const checked = await checkStore(COUNTER_MACHINE, join(options.data, id)).catch((error: unknown) => {
    if (!(error instanceof StoreInUseError)) throw error;
    throw new Error(
      `${error.directory} is in use by a running node. Stop the node first, or inspect it with: quorate members`,
    );
  });
  const isIntact = checked.damages.length === 0;
  const advice = isIntact ? adviceForIntact(id, options, checked) : adviceForDamaged(id, options, checked);
  if (options.json) console.log(JSON.stringify(report(checked, advice)));
  else console.log(formatResult(checked, advice));
  return isIntact ? 0 : 1;
}

function adviceForIntact(id: string, { data }: CheckOptions, { contents, lack }: Checked): Advice {
  const rejection = contents?.identification.rejection ?? null;
  if (contents?.membership?.hasLeft) {
    return [
      ['This node was removed from its cluster and has no pending increments. You can delete its data.'],
    ];
  }
  if (rejection !== null) return [[`The cluster rejects this node: ${rejection.reason}`]];
  return [...freeSpaceAdvice(lack), ['Start the node:', `quorate start ${id} --data ${data}`]];
}

function adviceForDamaged(id: string, { data }: CheckOptions, { contents, lack }: Checked): Advice {
  const home = join(data, id);
  const kept = `${home}.damaged`;
  const { self, others } = addressesOf(contents);
  const keep: Advice = [...freeSpaceAdvice(lack), ['Move the damaged data aside:', `mv ${home} ${kept}`]];
  const save = `quorate export --data ${kept} --output left.ndjson`;
  if (others?.length === 0) {
    return [
      ...keep,
      [
        'No other node has these counters. Export what is still readable, and compare it with a backup:',
        save,
      ],
    ];
  }
  const rest: Advice = [
    ['If a majority of the nodes is permanently lost, export what is still readable:', save],
  ];
  return [
    [
      'Do not start the node with this data, or increments could be lost. The other nodes have every committed write.',
    ],
    ...keep,
    ['Start the node with an empty data directory:', `quorate start ${id} --data ${data}`],
    [
      'Add it back to the cluster as a replacement:',
      `quorate members replace ${self} ${self} --node ${others?.[0] ?? 'ANOTHER-NODE'}`,
    ],
    ...(contents === null ? [] : rest),
  ];
}

function freeSpaceAdvice(lack: Checked['lack']): Advice {
  return lack === null ? [] : [[`Free up disk space first. ${lack.message}`]];
}

function votersOf(membership: Membership): string[] {
  return membersOf(membership).voters.map(({ address }) => address);
}

function addressesOf(contents: StoreContents | null) {
  const membership = contents?.membership ?? null;
  if (membership === null) return { self: 'ITS-ADDRESS', others: null };
  const { address: self } = membership;
  return { self, others: votersOf(membership).filter((address) => address !== self) };
}

function report({ directory, lastWritten, contents, ...checked }: Checked, advice: Advice) {
  const membership = contents?.membership ?? null;
  const pending = contents && { ...contents.pending, sum: String(contents.pending.sum) };
  return {
    sound: checked.damages.length === 0,
    directory,
    damages: checked.damages.map(explain),
    moreDamages: checked.moreDamages,
    torn: checked.torn && explain(checked.torn),
    stale: checked.stale,
    format: contents?.format ?? null,
    id: membership?.self ?? contents?.identification.identity ?? null,
    address: membership?.address ?? null,
    nodes: membership && votersOf(membership),
    lastWritten,
    counters: contents?.counters ?? null,
    keys: contents?.keys ?? null,
    pending,
    next: advice.map((step) => step.join(' ')),
  };
}

function formatResult(checked: Checked, advice: Advice): string {
  const { directory, damages, moreDamages } = checked;
  const more = moreDamages === 0 ? [] : [`  and ${moreDamages} more`];
  const verdict =
    damages.length === 0
      ? [`The data in ${directory} is intact.`]
      : [`The data in ${directory} is damaged:`, ...damages.map((damage) => `  ${explain(damage)}`), ...more];
  const steps = advice.map(([sentence, command]) => (command ? `${sentence}\n  ${command}` : sentence));
  return [verdict.join('\n'), formatDoubts(checked), formatDetails(checked), ...steps]
    .filter((part) => part !== '')
    .join('\n\n');
}

function formatDoubts({ contents, damages, torn, stale }: Checked): string {
  if (torn !== null) {
    const harmless =
      'After a crash or a power failure, that is harmless, because a torn write was never acknowledged. Otherwise:';
    return `${explain(torn)}.\n${harmless}\n${formatStale(stale)}`;
  }
  return contents === null || damages.length === 0 ? '' : formatStale(stale);
}

function formatDetails({ lastWritten, contents }: Checked): string {
  const { counters, keys, pending, membership } = contents ?? {};
  const { counters: some = 0, sum } = pending ?? {};
  const waiting = some === 0 ? 'none' : `${sum} in ${some} counter${some === 1 ? '' : 's'} (status 202)`;
  const known: readonly (readonly [string, string | undefined])[] = [
    ['counters', counters?.toLocaleString('en')],
    ['keys and holds', keys?.toLocaleString('en')],
    ['pending increments', pending && waiting],
    ['node', membership ? `${membership.address}, id ${membership.self}` : undefined],
    ['cluster', membership === null ? 'none yet' : membership && votersOf(membership).join(', ')],
    ['last written', lastWritten?.toISOString()],
    ['format', contents?.format.toString()],
  ];
  return known.flatMap(([name, value]) => (value === undefined ? [] : [name.padEnd(21) + value])).join('\n');
}
