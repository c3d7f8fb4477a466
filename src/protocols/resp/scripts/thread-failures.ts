/** The errors of a script that no thread could run. */
import { SCRIPT_QUEUE_TIMEOUT_MS } from '../../../base/limits.ts';
import { error } from '../reply.ts';

export const BUSY = error(
  `NOREPLICAS the script waited over ${SCRIPT_QUEUE_TIMEOUT_MS} ms for other scripts; nothing was changed`,
);
export const STOPPED = error('ERR the thread that runs scripts has stopped; nothing was changed');
export const NO_ADDRESS_SPACE = error(
  'ERR ulimit -v leaves too little address space to run scripts; nothing was changed',
);

/** Whether `reply` comes from a busy or failed thread rather than from the script. */
export function isThreadFailure(reply: string): boolean {
  return reply === BUSY || reply === STOPPED || reply === NO_ADDRESS_SPACE;
}
