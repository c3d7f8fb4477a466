/** What `startNode` and its child process send each other. It is JSON, because their versions of V8 differ. */
import { inspect, types } from 'node:util';
import type { LogEntry, Server, ServerNode } from './types.ts';

export type ParentMessage =
  | { readonly method: 'start'; readonly options: Argument }
  | { readonly method: 'advanceTime'; readonly byOrTo: Argument }
  | { readonly method: 'stopNode'; readonly index: number }
  | { readonly method: 'stop' };

export type ChildMessage =
  | { readonly type: 'result'; readonly id: number; readonly value: unknown }
  | { readonly type: 'error'; readonly id: number; readonly error: EncodedError }
  | { readonly type: 'log'; readonly entry: LogEntry };

/** The result of `start`: what JSON keeps of a `Server`. */
export type Started = Pick<Server, 'url' | 'redisUrl' | 'grpcAddress' | 'urls' | 'data'> & {
  readonly nodes: readonly Omit<ServerNode, 'stop'>[];
};

/** An argument that may be invalid. JSON alone would turn some of those into valid ones, by dropping a function, for example. */
type Argument =
  | { readonly type: 'plain'; readonly value?: unknown }
  | { readonly type: 'date'; readonly time: string }
  | { readonly type: 'object'; readonly fields: readonly (readonly [string, Argument])[] }
  | { readonly type: 'function' | 'other'; readonly text: string };

export function encodeArgument(value: unknown, isNested = false): Argument {
  if (value === undefined || value === null || typeof value === 'string' || Number.isFinite(value))
    return { type: 'plain', value };
  if (types.isDate(value)) return { type: 'date', time: `${value.getTime()}` };
  if (typeof value === 'object' && !Array.isArray(value) && !isNested)
    return {
      type: 'object',
      fields: Object.entries(value).map(([key, it]) => [key, encodeArgument(it, true)]),
    };
  return { type: typeof value === 'function' ? 'function' : 'other', text: inspect(value, { depth: 0 }) };
}

/** Any function becomes `onLog`. Other values become an array, which is never valid, that prints like the original. */
export function decodeArgument(argument: Argument, onLog: (entry: LogEntry) => void): unknown {
  if (argument.type === 'plain') return argument.value;
  if (argument.type === 'date') return new Date(Number(argument.time));
  if (argument.type === 'object')
    return Object.fromEntries(argument.fields.map(([key, it]) => [key, decodeArgument(it, onLog)]));
  const standIn = argument.type === 'function' ? onLog.bind(null) : [];
  return Object.assign(standIn, { [inspect.custom]: () => argument.text });
}

interface EncodedError {
  readonly name: string;
  readonly message: string;
  readonly code?: unknown;
  readonly cause?: EncodedError;
}

export function encodeError(error: unknown): EncodedError {
  const { name, message, code, cause }: NodeJS.ErrnoException =
    error instanceof Error ? error : new Error(`${error}`);
  return { name, message, code, ...(cause !== undefined && { cause: encodeError(cause) }) };
}

export function decodeError({ name, message, cause, ...rest }: EncodedError): Error {
  const Class = name === 'TypeError' ? TypeError : Error;
  return Object.assign(new Class(message, cause && { cause: decodeError(cause) }), rest);
}
