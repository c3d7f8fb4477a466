/** `quorate hold place`, `commit`, `void`, `extend`, `resize`, `show` and `ls`. */
import { type Hold, type Quorate, QuorateError } from '../../../clients/js/src/quorate.ts';
import { escapeName } from '../../../dashboard/format.ts';
import { quote } from '../../base/observe/quote.ts';
import {
  type BoundOptions,
  boundsOf,
  type RequestOptions,
  refuseNearMiss,
  reportNotices,
  VALUE_WIDTH,
  withClient,
} from './counters.ts';

export interface HoldOptions extends RequestOptions {
  readonly ttl?: string;
  readonly force?: true;
  readonly revision?: bigint;
  readonly retention?: string;
}

export function place(
  name: string,
  id: string,
  amount: bigint,
  options: HoldOptions & BoundOptions,
): Promise<void> {
  const { ttl, retention } = options;
  return printHold(options, async (quorate) => {
    await refuseNearMiss(quorate, name);
    return quorate.hold(name, amount, { ...boundsOf(options), id, ttl, retention });
  });
}

export function commit(
  name: string,
  id: string,
  amount: bigint | undefined,
  options: HoldOptions,
): Promise<void> {
  const { force, retention } = options;
  return printHold(options, (quorate) => quorate.commit({ name, id, retention }, amount, { force }));
}

export function voidHold(name: string, id: string, options: HoldOptions): Promise<void> {
  return printHold(options, (quorate) => quorate.void({ name, id, retention: options.retention }));
}

export function extend(name: string, id: string, options: HoldOptions): Promise<void> {
  const { ttl, retention } = options;
  return printHold(options, (quorate) => quorate.extend({ name, id, retention }, ttl));
}

export function resize(name: string, id: string, amount: bigint, options: HoldOptions): Promise<void> {
  const { revision, retention } = options;
  return printHold(options, (quorate) => quorate.resize({ name, id, retention }, amount, { revision }));
}

export function show(name: string, id: string, options: RequestOptions): Promise<void> {
  return printHold(options, async (quorate) => {
    const hold = await quorate.getHold({ name, id });
    if (hold !== null) return hold;
    throw new QuorateError('hold-not-found', `${quote(name)} has no hold with the ID ${quote(id)}`);
  });
}

export function list(name: string, options: RequestOptions & { readonly limit?: number }): Promise<void> {
  return withClient(options, async (quorate, print) => {
    let isEmpty = true;
    for await (const hold of quorate.listHolds(name, { limit: options.limit })) {
      isEmpty = false;
      const id = hold.id === null ? '(imported without its ID)' : escapeName(hold.id);
      print(`${`${hold.amount}`.padStart(VALUE_WIDTH)}  ${hold.expiresAt.toISOString()}  ${id}`, hold);
    }
    if (isEmpty && process.stderr.isTTY) console.error('No live holds found.');
  });
}

function printHold(options: RequestOptions, request: (quorate: Quorate) => Promise<Hold>): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { name, id, status, amount, expiresAt, revision, value, held, replayed, ...notices } =
      await request(quorate);
    const until = status === 'held' ? ` until ${expiresAt?.toISOString()}` : '';
    const text = `${status} ${amount}${until} (counter: value ${value}, held ${held})`;
    print(text, {
      name,
      value,
      held,
      id,
      status,
      amount,
      expiresAt,
      revision,
      ...(replayed && { replayed }),
      ...reportNotices(notices),
    });
  });
}
