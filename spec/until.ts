import { setImmediate as nextTurn } from 'node:timers/promises';

/**
 * Waits for something that this process does, such as reading a socket, by calling `attempt` in every turn of the event loop. Resolves with
 * its first result that isn't null, undefined or false. There is no deadline that a busy machine could miss: AVA's idle timeout ends a test that hangs.
 */
export async function until<T>(attempt: () => T | Promise<T>): Promise<Exclude<NonNullable<T>, false>> {
  for (; ; await nextTurn()) {
    const result = await attempt();
    if (result !== null && result !== undefined && result !== false)
      return result as Exclude<NonNullable<T>, false>;
  }
}
