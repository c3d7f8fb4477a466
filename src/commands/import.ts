/** `quorate import`: adds the values of an export to the counters of a cluster. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, readFile, stat, writeFile } from 'node:fs/promises';
import * as z from 'zod';
import { ImportLine } from '../api/import-line.ts';
import type { Address } from '../cluster/configuration.ts';
import { COUNTERS_AN_IMPORT, MAX_IMPORT_BODY } from '../limits.ts';
import { explain } from '../observe/explain.ts';
import { insist } from './ask.ts';
import { Failure } from './failure.ts';
import { countersAre, Progress } from './progress.ts';

type Line = z.infer<typeof ImportLine>;
/** The first line of an export that one node made alone. */
const About = z.object({ consistency: z.string() });
const Taken = z.object({ lines: z.int() });
const Status = z.object({
  node: z.string(),
  nodes: z.array(z.object({ address: z.string(), id: z.string(), unreachableSince: z.string().optional() })),
});

/** Characters of a page: half of what fits, since JSON may need more bytes. */
const PAGE_LENGTH = MAX_IMPORT_BODY / 4;

/**
 * The node counts the lines that it has taken, by the content of the file. So this can be run again after any
 * failure, and goes on where it was.
 */
export async function importCounters(file: string, node: Address, json = false): Promise<void> {
  if (!(await stat(file)).isFile())
    throw new Error(`${file} is no regular file. An import reads it several times: save the export first.`);
  // Checks all lines first. A corrected file is another import, which would add the first lines again.
  await pagesOf(file, Infinity).next();
  const name = await digestOf(file);
  const send = async (from: number, counters: readonly Line[]) => {
    const { body } = await insist(node, '/import', { import: name, from, counters });
    return Taken.parse(JSON.parse(body)).lines;
  };
  const progress = new Progress();
  const before = await send(0, []);
  await stayWith(file, node);
  let taken = before;
  try {
    for await (const { from, counters } of pagesOf(file, before)) {
      progress.show(`${taken} counters`);
      taken = await send(from, counters);
      const expected = from + counters.length;
      if (taken !== expected)
        throw new Error(`${node} has taken ${taken} lines, not ${expected}: does this import run twice?`);
    }
  } catch (error) {
    const advice = 'A part may be imported. Run the command again: it adds each value once.';
    throw new Failure(`${explain(error)}. ${advice}`, 'unknown');
  } finally {
    progress.end();
  }
  const again = before === 0 ? '' : ` ${before} of them had been added before.`;
  console.error(`${countersAre(taken)} imported.${again}`);
  if (json) console.log(JSON.stringify({ counters: taken, before }));
}

/** Keeps an import at one store. Another one would not know which lines this one has taken, and count them again. */
async function stayWith(file: string, node: Address): Promise<void> {
  const status = Status.parse(JSON.parse((await insist(node, '/status')).body));
  const { id = node } =
    status.nodes.find((one) => one.address === status.node && !one.unreachableSince) ?? {};
  const mark = `${file}.import`;
  const marked = await readFile(mark, 'utf8').catch(() => null);
  if (marked === null) return writeFile(mark, `${node} ${id}\n`, { flush: true });
  const [known, knownId] = marked.trim().split(' ');
  // The marks of version 0.3.0 have no id.
  if (knownId === undefined ? known === node : knownId === id) return;
  const advice =
    known === node
      ? 'another node is there now, and would add those values again'
      : `go on with --node ${known}`;
  throw new Error(
    `${file} was imported through ${known}, at least in part: ${advice}. ` +
      `To import it into another cluster, delete ${mark} first.`,
  );
}

async function digestOf(file: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(file)) hash.update(chunk);
  return hash.digest('hex');
}

/** The lines behind the first `taken`, in pages. */
async function* pagesOf(file: string, taken: number) {
  const input = await open(file);
  let [number, at, length] = [0, 0, 0];
  let counters: Line[] = [];
  for await (const text of input.readLines()) {
    number += 1;
    const line = parse(text, `${file}, line ${number}`, number === 1);
    if (line === null) continue;
    at += 1;
    if (at <= taken) continue;
    if (counters.length === COUNTERS_AN_IMPORT || length + text.length > PAGE_LENGTH) {
      yield { from: at - 1 - counters.length, counters };
      [counters, length] = [[], 0];
    }
    counters.push(line);
    length += text.length;
  }
  if (counters.length > 0) yield { from: at - counters.length, counters };
}

function parse(text: string, place: string, isFirst: boolean): Line | null {
  let json: unknown = null;
  try {
    json = JSON.parse(text);
  } catch {}
  const line = ImportLine.safeParse(json);
  if (line.success) return line.data;
  if (isFirst && About.safeParse(json).success) return null;
  throw new Error(`${place}: expected {"name": "…", "value": "…"}`);
}
