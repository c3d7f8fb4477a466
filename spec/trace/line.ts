import type { NodeId } from '../../src/paxos/ballot.ts';
import type { CounterEvent, TraceEvent } from '../../src/trace/events.ts';
import type { Refusal } from './refusal.ts';

/** The node of an event, its life, the event's number in that life, and its Lamport clock. */
interface Head {
  readonly node: NodeId;
  readonly incarnation: number;
  readonly number: number;
  readonly clock: number;
  /** When, in milliseconds of a clock that the processes of a machine share; no rule knows it. Simulated events have none. */
  readonly time?: number;
}

export type Line = Head & { readonly counter?: string } & TraceEvent;
export type CounterLine = Head & { readonly counter: string } & CounterEvent;

/** A line, with its place in its file and its text. */
export interface Placed {
  readonly file: string;
  readonly place: number;
  readonly text: string;
  /** Null: it is no event. */
  readonly line: Line | null;
  /** Set if the line contradicts the earlier lines of its file, whatever the specification says. */
  readonly refusal?: Refusal;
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
