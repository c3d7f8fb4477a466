/**
 * Damages each page of a store in each way, both before it is opened and while it is open (see trial.ts). It exits with 1 if any trial
 * gives a wrong answer. LMDB itself aborts on some damage, so this is run by hand, and the trials run in child processes.
 *
 *     npm run sweep -- [--seed 1] [--minutes 10] [--only REGEX]
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { SeededRandom } from '../../../../testbed/random.ts';
import { createDirectory } from '../temporary.ts';
import { DAMAGES, pagesOf } from './pages.ts';
import { createTemplate, type Trial, trialsOn } from './trial.ts';

/** A child that reports nothing for this long hangs. */
const TIMEOUT_MS = 120_000;

/** `index` counts the pages of `table`. */
interface Planned {
  readonly kind: string;
  readonly table: string;
  readonly index: number;
  readonly isOpen: boolean;
  readonly seed: number;
}

interface Plan {
  readonly history: readonly Buffer[];
  readonly trials: readonly Planned[];
}

const titleOf = ({ kind, table, index, isOpen }: Planned) =>
  `${kind}, page ${index} of ${table}, ${isOpen ? 'open' : 'closed'}`;

function damageOf({ kind, table, index, seed }: Planned, history: Plan['history']): Trial['damage'] {
  return (pages) => {
    const page = pages.filter((one) => one.table === table)[index];
    const bytes = page && DAMAGES[kind]?.(page, { pages, history, random: new SeededRandom(seed) });
    return page && bytes && !bytes.equals(page.bytes) ? [page, bytes] : null;
  };
}

const { values: options } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    minutes: { type: 'string', default: 'Infinity' },
    only: { type: 'string', default: '' },
    // A child gets the directory of the sweep, and the index of its first trial.
    directory: { type: 'string' },
    first: { type: 'string' },
  },
});

/** In random order, so that a sweep that runs out of time is a fair sample. */
async function plan(template: string): Promise<Plan> {
  const history = await createTemplate(template);
  const pages = pagesOf(readFileSync(join(template, DATA_FILE)));
  const random = new SeededRandom(Number(options.seed));
  const trials: Planned[] = [];
  for (const [table, ofTable] of Map.groupBy(pages, (page) => page.table))
    for (const index of ofTable.keys())
      for (const kind of Object.keys(DAMAGES))
        for (const isOpen of [false, true])
          trials.push({ kind, table, index, isOpen, seed: random.below(2 ** 30) });
  const chosen = trials.filter(
    (one) => new RegExp(options.only).test(titleOf(one)) && damageOf(one, history)(pages) !== null,
  );
  console.log(`${pages.length} pages, ${chosen.length} trials`);
  return { history, trials: chosen.sort((a, b) => a.seed - b.seed) };
}

/** Yields the outcomes of the trials from `first` on, up to the one that ends the child. */
async function* outcomesFrom(directory: string, first: number): AsyncGenerator<string> {
  const command = [import.meta.filename, '--directory', directory, '--first', String(first)];
  const env = { ...process.env, TMPDIR: directory };
  const child = spawn('sh', ['-c', 'ulimit -c 0 && exec "$@"', 'sh', process.execPath, ...command], {
    stdio: ['ignore', 'pipe', 'ignore'],
    env,
  });
  const closed = once(child, 'close');
  const timer = setTimeout(() => child.kill('SIGKILL'), TIMEOUT_MS);
  try {
    for await (const line of createInterface(child.stdout)) {
      timer.refresh();
      yield line;
    }
    const [code, signal] = await closed;
    if (signal === null && code !== 0) throw new Error(`a child exited with ${code}`);
    if (signal !== null) yield signal === 'SIGKILL' ? 'hung' : `aborted: ${signal}`;
  } finally {
    clearTimeout(timer);
    child.kill('SIGKILL');
    await closed;
  }
}

async function sweep(directory: string): Promise<void> {
  const deadline = performance.now() + 60_000 * Number(options.minutes);
  mkdirSync(join(directory, 'template'));
  const { history, trials } = await plan(join(directory, 'template'));
  writeFileSync(join(directory, 'trials'), serialize({ history, trials }));
  const counts: Record<string, Record<string, number>> = {};
  let done = 0;
  const isOver = () => done === trials.length || performance.now() > deadline;
  while (!isOver())
    for await (const outcome of outcomesFrom(directory, done)) {
      const trial = trials[done++] as Planned;
      const [column = ''] = outcome.split(':');
      for (const row of ['all', trial.kind]) {
        counts[row] ??= { trials: 0, wrong: 0, found: 0, unnoticed: 0, aborted: 0 };
        for (const name of ['trials', column]) counts[row][name] = (counts[row][name] ?? 0) + 1;
      }
      if (column !== 'found' && column !== 'unnoticed') console.log(`${titleOf(trial)}: ${outcome}`);
      if (column === 'wrong') process.exitCode = 1;
      if (isOver()) break;
    }
  console.table(counts);
}

if (options.directory === undefined) {
  const directory = await createDirectory();
  await sweep(directory).finally(() => rmSync(directory, { recursive: true }));
} else {
  const run = await trialsOn(join(options.directory, 'template'));
  const { history, trials }: Plan = deserialize(readFileSync(join(options.directory, 'trials')));
  for (const trial of trials.slice(Number(options.first))) {
    const outcome = run({ damage: damageOf(trial, history), isOpen: trial.isOpen, writes: true });
    console.log(await outcome.catch((error: Error) => `threw: ${error.message.split('\n')[0]}`));
  }
}
