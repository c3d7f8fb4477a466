/** The words of steps in a trace. */
import type { KeyedReply } from '../counter/keyed-origin.ts';
import type { KeyUse } from '../counter/keys.ts';
import type { OperationReply } from '../counter/operation-batcher.ts';
import type { BatchNumber } from '../counter/state.ts';
import { amountText, type CounterEvent, keyText, numberText, operationsText } from './events.ts';

type Answered = Extract<CounterEvent, { readonly event: 'operations answered' | 'operation read' }>;

/** The name of a batch of steps, or of a step with a key. */
export function batchName(steps: { readonly number: BatchNumber } | KeyUse): string {
  return 'id' in steps ? keyText(steps) : numberText(steps.number);
}

export function operationAnswered(reply: OperationReply | KeyedReply): Answered {
  const event = 'operations answered';
  switch (reply.type) {
    case 'applied': {
      const { result, slot } = reply;
      const [status, value] = [statusOf(result), amountText(result.value.total)];
      if ('step' in reply)
        return { event: 'operation read', status, step: operationsText([reply.step]), at: reply.time, value };
      return { event, status, batch: batchName(reply), place: reply.place, value, slot };
    }
    case 'keyed': {
      const { verdict, slot, use } = reply;
      const batch = batchName(use);
      if (verdict.type === 'no room') return { event, status: 520, batch, place: 0 };
      if (verdict.type !== 'answered') return { event, status: 422, batch, place: 0 };
      const value = amountText(verdict.answer.total ?? 0n);
      return { event, status: statusOf(verdict.answer), batch, place: 0, value, slot };
    }
    case 'key unknown':
      return { event, status: 520, batch: batchName(reply.use), place: 0 };
    case 'operation unknown':
      return { event, status: 520, batch: batchName(reply), place: reply.place };
    case 'operation rejected':
      return { event, status: 503, batch: null };
  }
}

function statusOf({ type }: { readonly type: string }): 200 | 409 {
  return type === 'counted' ? 200 : 409;
}
