/** Decides whether a request that is charged on success is billed, at the moment when its status is sent. */
import { ABANDONED_MS } from './limits.ts';
import type { Job, JobContext } from './with-holds.ts';

/** Commits or voids a request's hold. Only the first call has an effect. Never rejects. */
export type Settle = (status: number) => Promise<void>;

/** The handler has failed without a response. A network error of the Fetch API has this status too. */
export const NO_STATUS = 0;

/** A redirect is free, because its caller follows it, and would pay twice for one answer. */
export function isBillable(status: number): boolean {
  return (status >= 200 && status < 300) || status === 304 || status === 101;
}

export function settlerOf(job: Job, billable: (status: number) => boolean): Settle {
  let ended: Promise<void> | undefined;
  const decide = (status: number) => {
    try {
      return billable(status);
    } catch (error) {
      // The response is already on its way.
      console.error(error);
      return isBillable(status);
    }
  };
  return (status) => (ended ??= job.end(status !== NO_STATUS && decide(status)));
}

/** Runs a handler that returns its response. Waiting for the commit keeps a serverless platform from dropping it. */
export async function settleOnReturn<T>(
  settle: Settle | undefined,
  handle: () => T | PromiseLike<T>,
  statusOf: (result: T) => number,
): Promise<T> {
  if (settle === undefined) return handle();
  let status = NO_STATUS;
  try {
    const result = await handle();
    status = statusOf(result);
    return result;
  } finally {
    await settle(status);
  }
}

interface NodeSocket {
  readonly destroyed: boolean;
  readonly readableEnded?: boolean;
  readonly errored?: unknown;
  write(...args: unknown[]): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** The parts of node:http's response that the client uses. */
export interface NodeResponse {
  statusCode: number;
  readonly headersSent: boolean;
  readonly errored?: unknown;
  readonly socket: NodeSocket | null;
  /** `upgrade` is set if the server has passed the connection to a listener for upgrades. */
  readonly req: Pick<NodeResponse, 'socket'> & {
    readonly upgrade?: boolean;
    readonly httpVersionMajor?: number;
  };
  getHeader(name: string): unknown;
  setHeader(name: string, value: string | string[]): unknown;
  end(...args: unknown[]): unknown;
  writeHead(...args: unknown[]): unknown;
}

function statusOf({ statusCode, errored, socket, req }: NodeResponse): number {
  // The server has cut the connection itself, as at a shutdown, so its caller has no way to get free work like this.
  const { destroyed, readableEnded, errored: cause } = req.socket ?? {};
  if (req.httpVersionMajor === 1 && destroyed && readableEnded === false && !cause) return NO_STATUS;
  // Node.js also gives an error to a pipelined response whose caller has hung up, but that has no socket.
  return errored && socket ? NO_STATUS : statusCode;
}

/** Settles a request by the status with which its response of node:http begins. */
export class ResponseWatch {
  readonly #settle: Settle;
  readonly #response: NodeResponse;
  #hasSettled = false;
  #stopPolling = () => {};

  constructor(settle: Settle, response: NodeResponse) {
    this.#settle = settle;
    this.#response = response;
    for (const method of ['writeHead', 'end'] as const) {
      const original = response[method];
      response[method] = (...args) => {
        const result = original.apply(response, args);
        this.settle(statusOf(response));
        return result;
      };
    }
    if (response.headersSent) this.settle(statusOf(response));
    const { upgrade, socket } = response.req;
    if (upgrade && socket) this.#watchUpgrade(socket);
  }

  settle(status: number): void {
    this.#hasSettled = true;
    this.#stopPolling();
    void this.#settle(status);
  }

  /** A WebSocket library answers the handshake on the socket, and never uses the response. */
  #watchUpgrade(socket: NodeSocket): void {
    const { write } = socket;
    socket.write = (...args) => {
      if (!this.#hasSettled && String(args[0]).startsWith('HTTP/1.1 101')) this.settle(101);
      if (this.#hasSettled) socket.write = write;
      return write.apply(socket, args);
    };
    if (socket.destroyed) this.settle(NO_STATUS);
    else socket.once('close', () => this.settle(NO_STATUS));
  }

  /**
   * After a hang-up, a handler may succeed without ever beginning a response, and node:http may emit no event. So that is polled
   * for, and the status that the handler has set by then counts.
   */
  pollForHangUp({ clock, settlements: { abandonable } }: JobContext): void {
    if (this.#hasSettled) return;
    const response = this.#response;
    const socket = response.req.socket ?? response.socket;
    const isGone = () => socket === null || socket.destroyed === true;
    const settleIfGone = () => isGone() && this.settle(statusOf(response));
    let wasGone = false;
    const timer = clock.setInterval(() => {
      if (wasGone) settleIfGone();
      wasGone = isGone();
    }, ABANDONED_MS);
    abandonable.add(settleIfGone);
    this.#stopPolling = () => {
      clock.clear(timer);
      abandonable.delete(settleIfGone);
    };
  }
}
