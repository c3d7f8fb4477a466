/** Checks the responses that clients received against those in the nodes' traces. */
import { readFileSync, writeFileSync } from 'node:fs';
import { monotone } from '../history/monotone.ts';
import { describe, InvariantViolation, isLinearized, type Operation } from '../history/operation.ts';
import { type Decrease, firstDecrease } from '../history/order.ts';
import type { Line } from './line.ts';
import { amountOf, partOf } from './names.ts';

/** Writes one operation per line, with amounts and values as strings. */
export function writeHistory(file: string, operations: readonly Operation[]): void {
  const lines = operations.map(
    (operation) =>
      `${JSON.stringify({ ...operation, amount: `0x${operation.amount.toString(16)}`, value: `0x${operation.value.toString(16)}` })}\n`,
  );
  writeFileSync(file, lines.join(''));
}

export function readHistory(file: string): Operation[] {
  const lines = readFileSync(file, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => operationOf(JSON.parse(line)));
}

/** In JSON, `end` is null for an operation that was never answered. */
function operationOf(
  read: Omit<Operation, 'amount' | 'value'> & { readonly amount: string; readonly value: string },
): Operation {
  return { ...read, end: read.end ?? Infinity, amount: amountOf(read.amount), value: amountOf(read.value) };
}

/**
 * Every response that a client received must appear in its node's trace. No response may be received twice or
 * belong to an increment that no client sent. Responses must also respect real time, which traces don't
 * capture: an operation that starts after another has ended must see at least that one's total.
 */
export class Client {
  readonly #operations: readonly Operation[];
  readonly #counters: ReadonlySet<string>;
  /** Clients know a node by its address. */
  readonly #addresses = new Map<string, string>();
  /** How many times each response was sent. */
  readonly #given = new Map<string, number>();
  /** How many times each increment was acknowledged with 200 or 202. */
  readonly #answered = new Map<string, number>();

  constructor(operations: readonly Operation[]) {
    this.#operations = operations;
    this.#counters = new Set(operations.map(({ counter }) => counter));
  }

  get size(): number {
    return this.#operations.length;
  }

  observe(line: Line): void {
    if (line.event === 'started') this.#addresses.set(line.node, line.address);
    if (line.counter === undefined || !this.#counters.has(line.counter)) return;
    const { counter } = line;
    const node = this.#addresses.get(line.node) ?? line.node;
    if (line.event === 'answered' && line.batch !== null) {
      const { amount } = partOf(line.batch);
      if (line.status === 200) {
        this.#give(answer(node, counter, 'increment', 'counted', amount, amountOf(line.value ?? '0')));
      } else if (line.status === 202) this.#give(answer(node, counter, 'increment', 'recorded', amount, 0n));
      if (line.status !== 520) add(this.#answered, increment(node, counter, amount));
    } else if (line.event === 'read finished' && line.status === 200)
      this.#give(answer(node, counter, 'read', 'read', 0n, amountOf(line.total)));
    else if (line.event === 'shown')
      this.#give(answer(node, counter, 'value', 'read', 0n, amountOf(line.total)));
  }

  /** Returns one line per contradiction. Call it after the whole trace has been replayed. */
  contradictions(): string[] {
    const operations = this.#operations;
    const found: string[] = [];
    for (const operation of operations) {
      const { node, counter, kind, outcome, amount, value, start, end } = operation;
      if (end < start) found.push(`${describe(operation)}: it ended before it began`);
      if (outcome !== 'counted' && outcome !== 'recorded' && outcome !== 'read') continue;
      const key = answer(node, counter, kind, outcome, amount, value);
      if (!decrement(this.#given, key))
        found.push(`${describe(operation)}: its node never sent that response`);
    }
    for (const { kind, outcome, node, counter, amount } of operations) {
      const mayBeAnswered = outcome !== 'rejected' && outcome !== 'unknown';
      if (kind === 'increment' && mayBeAnswered) decrement(this.#answered, increment(node, counter, amount));
    }
    for (const [key, left] of this.#answered) {
      if (left > 0) found.push(`${key}: ${left} acknowledged increments were never sent by a client`);
    }
    for (const ofOne of Map.groupBy(operations, ({ counter }) => counter).values()) {
      const decrease = firstAnachronism(ofOne);
      if (decrease === null) continue;
      const { earlier, later } = decrease;
      found.push(`${describe(earlier)} and ${describe(later)} go back in time`);
    }
    try {
      monotone({ operations });
    } catch (error) {
      if (!(error instanceof InvariantViolation)) throw error;
      found.push(error.message);
    }
    return found;
  }

  #give(key: string): void {
    add(this.#given, key);
  }
}

/** An operation that begins after another one has ended must see its total, even before it adds its own amount. */
function firstAnachronism(operations: readonly Operation[]): Decrease | null {
  const whole = new Map<Operation, Operation>();
  for (const operation of operations) {
    const { kind, outcome, value, amount } = operation;
    if (kind === 'value' ? outcome === 'read' : isLinearized(operation)) {
      whole.set({ ...operation, start: -Infinity }, operation);
    }
    if (isLinearized(operation)) whole.set({ ...operation, end: Infinity, value: value - amount }, operation);
  }
  const decrease = firstDecrease([...whole.keys()]);
  if (decrease === null) return null;
  const { earlier, later } = decrease;
  return { earlier: whole.get(earlier) ?? earlier, later: whole.get(later) ?? later };
}

function add(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

/** Decrements a count. Returns false if it was already 0. */
function decrement(counts: Map<string, number>, key: string): boolean {
  const left = counts.get(key) ?? 0;
  if (left > 0) counts.set(key, left - 1);
  return left > 0;
}

function increment(node: string, counter: string, amount: bigint): string {
  return `increment 0x${amount.toString(16)} of ${counter} at ${node}`;
}

function answer(
  node: string,
  counter: string,
  kind: Operation['kind'],
  outcome: Operation['outcome'],
  amount: bigint,
  value: bigint,
): string {
  return [node, kind, outcome, amount.toString(16), value.toString(16), counter].join(' ');
}
