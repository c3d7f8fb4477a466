/** The part of the audit trail that covers counters with a policy (docs/security.md, "Audit trail"). */
import type { AnyOperation } from '../counter/operation.ts';
import type { Log } from '../observe/log.ts';
import type { CounterWrite, Principal, Result } from './execute.ts';

/** Logs the assignments, sets and deletes in `request` that were applied, or may have been. */
export function auditWrites(
  log: Log,
  { counter, operations }: CounterWrite & { readonly type: 'operations' },
  result: Result,
  principal?: Principal,
): void {
  for (let at = 0; at < operations.length; at += 1) {
    const operation = operations[at] as AnyOperation;
    if (operation.type !== 'assign' && operation.type !== 'set' && operation.type !== 'delete') continue;
    const reply = result.type === 'applied' ? result.replies[at] : undefined;
    const applied = reply?.type === 'applied' && reply.result.type === 'counted' ? reply : null;
    if (applied === null && result.type !== 'unknown') continue;
    // A replay is logged too, because the node that got the first attempt may have died before it could.
    const outcome = applied === null ? 'unknown' : applied.isReplay ? 'replayed' : 'applied';
    const fields = { counter, token: tokenOf(principal), outcome };
    const previous = applied?.result.before?.toString();
    if (operation.type === 'set')
      log('info', 'counter set', { ...fields, value: `${operation.total}`, previous });
    else if (operation.type === 'delete') log('info', 'counter deleted', { ...fields, previous });
    else if (operation.assignment === '') log('info', 'plan cleared', fields);
    else log('info', 'plan assigned', { ...fields, assignment: operation.assignment });
  }
}

/** The `token` field of an audit event. It is null on a node without tokens. */
export function tokenOf(principal: Principal | undefined): string | null {
  return principal?.name || null;
}
