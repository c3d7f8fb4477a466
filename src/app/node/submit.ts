/** Turns a client's request for one counter into calls of the core. */

import type { BatchedOperation, Operation } from '../../counter/operation.ts';
import { HISTORY_ID } from '../../counter/state/history-entry.ts';
import type { AppliedReply, CounterRequest, CounterResult } from '../../service/api/execute.ts';
import type { HistoryDone, NoHistory } from '../../service/api/history-reads.ts';
import { failureOf, needsEveryNode, type Reasons, resultOf } from '../../service/api/reasons.ts';
import type { CounterCoreReply, CounterDone } from '../../service/api/replies.ts';
import type { CounterCore } from '../../service/counter-core.ts';

/** Passes a request to the core, and translates the reply into a result for the client. */
export function submit(
  core: CounterCore,
  request: CounterRequest,
  reasons: Reasons,
  done: (result: CounterResult) => void,
): void {
  const { prefetcher } = core;
  if (prefetcher.isActive)
    prefetcher.request(request.counter, entryIdsOf(request), (isReady) =>
      isReady ? dispatch(core, request, reasons, done) : done(resultOf({ type: 'overloaded' }, reasons)),
    );
  else dispatch(core, request, reasons, done);
}

function entryIdsOf(request: CounterRequest): string[] {
  if (request.type === 'operations') return request.operations.flatMap(({ key }) => key?.id ?? []);
  return 'withHistory' in request && request.withHistory ? [HISTORY_ID] : [];
}

function dispatch(
  core: CounterCore,
  request: CounterRequest,
  reasons: Reasons,
  done: (result: CounterResult) => void,
): void {
  const { counter } = request;
  const respond: HistoryDone = (reply) => done(resultOf(reply, reasons));
  switch (request.type) {
    case 'sum':
      core.increment(counter, request.amount, respond);
      break;
    case 'operations': {
      const { operations } = request;
      if (operations.length === 1) core.apply(counter, operations[0] as BatchedOperation, respond);
      else
        core.transact(counter, operations as readonly Operation[], (replies) => {
          // The operations succeed or fail together.
          const failure = replies.find(({ type }) => type !== 'applied');
          if (failure === undefined) done({ type: 'applied', replies: replies as readonly AppliedReply[] });
          else respond(failure);
        });
      break;
    }
    case 'local read':
      read(core, request, respond);
      break;
    case 'linearizable read':
      read(core, request, (reply) =>
        request.all && lacksMinority(core, reply)
          ? done(needsEveryNode('this read', reply, reasons))
          : respond(reply),
      );
      break;
    case 'entries':
      core.listEntries(request, (reply) =>
        done(reply.type === 'entries' ? reply : failureOf(reply, reasons)),
      );
      break;
    default:
      request satisfies never;
  }
}

type ReadRequest = CounterRequest & { readonly type: 'local read' | 'linearizable read' };

export function read(core: CounterCore, request: ReadRequest, done: HistoryDone): void {
  if (request.withHistory)
    core.readWithHistory(request.counter, (found) => readState(core, request, found), done);
  else readState(core, request, done);
}

function readState(core: CounterCore, request: ReadRequest, done: CounterDone): void {
  const { counter } = request;
  if (request.type === 'local read') core.value(counter, done);
  else if (request.isEager && !request.all) core.readEagerly(counter, done);
  else core.read(counter, request.all, done);
}

/** Whether a request that needs every node has failed although this node isn't isolated. */
export function lacksMinority(
  core: CounterCore,
  reply: CounterCoreReply | NoHistory,
): reply is CounterCoreReply & { readonly type: 'no majority' } {
  return reply.type === 'no majority' && reply.unresponsive.length > 0 && core.hasMajority;
}
