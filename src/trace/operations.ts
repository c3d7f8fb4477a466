/** The words of steps in a trace. */
import type { KeyedReply } from '../counter/keyed-origin.ts';
import type { KeyUse } from '../counter/keys.ts';
import type { StepReply } from '../counter/operation-batcher.ts';
import type { BatchNumber } from '../counter/state.ts';
import { amountText, type CounterEvent, keyText, numberText, stepsText } from './events.ts';

type Answered = Extract<CounterEvent, { readonly event: 'steps answered' | 'step read' }>;

/** The name of a batch of steps, or of a step with a key. */
export function stepsName(steps: { readonly number: BatchNumber } | KeyUse): string {
  return 'id' in steps ? keyText(steps) : numberText(steps.number);
}

export function stepsAnswered(reply: StepReply | KeyedReply): Answered {
  const event = 'steps answered';
  switch (reply.type) {
    case 'stepped': {
      const { result, slot } = reply;
      const [status, value] = [statusOf(result), amountText(result.value.total)];
      if ('step' in reply)
        return { event: 'step read', status, step: stepsText([reply.step]), at: reply.time, value };
      return { event, status, batch: stepsName(reply), place: reply.place, value, slot };
    }
    case 'keyed': {
      const { verdict, slot, use } = reply;
      const batch = stepsName(use);
      if (verdict.type === 'no room') return { event, status: 520, batch, place: 0 };
      if (verdict.type !== 'answered') return { event, status: 422, batch, place: 0 };
      const value = amountText(verdict.answer.total ?? 0n);
      return { event, status: statusOf(verdict.answer), batch, place: 0, value, slot };
    }
    case 'key unknown':
      return { event, status: 520, batch: stepsName(reply.use), place: 0 };
    case 'step unknown':
      return { event, status: 520, batch: stepsName(reply), place: reply.place };
    case 'step refused':
      return { event, status: 503, batch: null };
  }
}

function statusOf({ type }: { readonly type: string }): 200 | 409 {
  return type === 'counted' ? 200 : 409;
}
