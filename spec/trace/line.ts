import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { CounterEvent, TraceEvent } from '../../src/service/trace/events.ts';
import type { RuleViolation } from './violation.ts';

/** An event's node, its incarnation, its sequence number in that incarnation, and its Lamport clock. */
interface Head {
  readonly node: NodeId;
  readonly incarnation: number;
  readonly number: number;
  readonly clock: number;
  /**
   * Milliseconds on a clock shared by all processes on a machine. No rule uses it, and simulated events omit
   * it.
   */
  readonly time?: number;
}

export type Line = Head & { readonly counter?: string } & TraceEvent;
export type CounterLine = Head & { readonly counter: string } & CounterEvent;

/** A trace line with its file, line number and text. */
export interface SourceLine {
  readonly file: string;
  readonly lineNumber: number;
  readonly text: string;
  /** Null if the line is not an event. */
  readonly line: Line | null;
  /** Set if the line contradicts the earlier lines of its file, whatever the rules say. */
  readonly violation?: RuleViolation;
}

export function parse(text: string): Line | null {
  try {
    const value: unknown = JSON.parse(text);
    return isLine(value) ? value : null;
  } catch {
    return null;
  }
}

function isLine(value: unknown): value is Line {
  if (typeof value !== 'object' || value === null) return false;
  const { node, incarnation, number, clock, event } = value as Readonly<Record<string, unknown>>;
  const isNatural = (one: unknown) => Number.isSafeInteger(one) && Number(one) > 0;
  return (
    typeof node === 'string' &&
    typeof event === 'string' &&
    isNatural(incarnation) &&
    isNatural(number) &&
    isNatural(clock)
  );
}
