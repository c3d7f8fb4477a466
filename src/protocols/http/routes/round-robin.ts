import type { Socket } from 'node:net';
import { nextTurn } from '../../../base/overload/turns.ts';
import { badRequest } from '../errors.ts';

/** Requests for many counters take turns: one handles a page or a batch, then the node serves everything else. */
export class RoundRobin {
  readonly #queue = new Map<() => void, () => boolean>();
  #isScheduled = false;

  /**
   * Resolves on the caller's turn. Rejects with an HttpProblem as soon as `socket` closes: the limits on connections and
   * their buffers no longer cover the request then, so nothing else would bound the queue. Until it `isReady`, the caller
   * keeps its place and lets others pass. It is asked again after each turn of another caller, and after `wake`.
   */
  next(socket?: Socket, isReady = () => true): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = () => {
        this.#queue.delete(run);
        reject(badRequest('the connection is closed; nothing was changed'));
      };
      const run = () => {
        socket?.off('close', leave);
        if (socket?.destroyed) leave();
        else resolve();
      };
      if (socket?.destroyed) return leave();
      socket?.once('close', leave);
      this.#queue.set(run, isReady);
      this.wake();
    });
  }

  wake(): void {
    if (this.#isScheduled || this.#queue.size === 0) return;
    this.#isScheduled = true;
    nextTurn(() => {
      this.#isScheduled = false;
      for (const [run, isReady] of this.#queue) {
        if (!isReady()) continue;
        this.#queue.delete(run);
        run();
        return this.wake();
      }
    });
  }
}
