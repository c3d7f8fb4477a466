import type { OperationReply } from '../counter/operation-batcher.ts';
import { amountText, type CounterEvent, numberText, operationsText } from './events.ts';

/** The trace event for the reply to an operation. */
export function operationAnswered(reply: OperationReply): CounterEvent {
  const event = 'operations answered';
  switch (reply.type) {
    case 'applied': {
      const { result, slot, time } = reply;
      const status = result.type === 'counted' ? 200 : 409;
      const value = amountText(result.value.total);
      if (reply.number !== null)
        return { event, status, batch: numberText(reply.number), place: reply.place, value, slot };
      return {
        event: 'operation read',
        status,
        operation: operationsText([reply.operation]),
        at: time,
        value,
      };
    }
    case 'key error':
      return { event, status: 422, batch: numberText(reply.number), place: reply.place };
    case 'operation unknown':
      return { event, status: 520, batch: numberText(reply.number), place: reply.place };
    case 'operation rejected':
      return { event, status: 503, batch: null };
  }
}
