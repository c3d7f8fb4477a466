import { closeSync, openSync, readSync } from 'node:fs';
import { parse, type SourceLine } from './line.ts';

const CHUNK = 1_048_576;
const NEWLINE = 10;

/**
 * Streams the lines of a file in bounded memory. It skips a last line without a newline, which is harmless: no other node or
 * client saw the effect of an event that was being written when its node was killed. The node's next run removes that line.
 */
export function* readTrace(file: string): Generator<SourceLine> {
  for (const { text, lineNumber } of linesOf(file)) yield { file, lineNumber, text, line: parse(text) };
}

function* linesOf(file: string): Generator<{ text: string; lineNumber: number }> {
  const descriptor = openSync(file, 'r');
  try {
    let rest: Buffer = Buffer.alloc(0);
    let lineNumber = 0;
    const chunk = Buffer.alloc(CHUNK);
    for (let size = readSync(descriptor, chunk); size > 0; size = readSync(descriptor, chunk)) {
      const bytes = Buffer.concat([rest, chunk.subarray(0, size)]);
      let start = 0;
      for (let end = bytes.indexOf(NEWLINE); end >= 0; end = bytes.indexOf(NEWLINE, start)) {
        lineNumber += 1;
        yield { text: bytes.toString('utf8', start, end), lineNumber };
        start = end + 1;
      }
      rest = bytes.subarray(start);
    }
  } finally {
    closeSync(descriptor);
  }
}

/** Reads a trace from memory, as `readTrace` reads a file. */
export function* traceOf(file: string, texts: readonly string[]): Generator<SourceLine> {
  for (const [index, text] of texts.entries()) yield { file, lineNumber: index + 1, text, line: parse(text) };
}

/**
 * Merges the events of all nodes in causal order: a frame's receiver has a higher clock than the sender's
 * earlier events. Any such order works, because no node could distinguish it from the real one.
 */
export function* merge(traces: readonly Iterator<SourceLine>[]): Generator<SourceLine> {
  const heads: { trace: Iterator<SourceLine>; placed: SourceLine; clock: number }[] = [];
  for (const trace of traces) {
    const placed = next(trace);
    if (placed !== null) heads.push({ trace, placed, clock: clockOf(placed) });
  }
  while (heads.length > 0) {
    let first = 0;
    for (let i = 1; i < heads.length; i += 1) if (at(heads, i).clock < at(heads, first).clock) first = i;
    const head = at(heads, first);
    yield head.placed;
    const placed = next(head.trace);
    if (placed === null) heads.splice(first, 1);
    else {
      head.placed = placed;
      head.clock = clockOf(placed);
    }
  }
}

function clockOf({ line, violation }: SourceLine): number {
  return violation === undefined ? (line?.clock ?? 0) : 0;
}

function next(trace: Iterator<SourceLine>): SourceLine | null {
  const { done, value } = trace.next();
  return done === true ? null : value;
}

function at<T>(items: readonly T[], index: number): T {
  const item = items[index];
  if (item === undefined) throw new RangeError(`no item at index ${index}`);
  return item;
}
