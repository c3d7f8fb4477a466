import { setTimeout as pause } from 'node:timers/promises';
import { LoadClient, type LoadResponse } from '../../../src/app/cli/load-client.ts';
import type { Instance } from '../instance.ts';

const REQUEST_TIMEOUT_MS = 30_000;

/** A finished request. Its status is 0 if there was no response. */
export interface Sample extends LoadResponse {
  readonly node: Instance;
  readonly start: number;
  readonly end: number;
}

/** `client` is unique among the clients, and `request` among all of their requests. */
export type Send = (http: LoadClient, ids: { client: number; request: number }) => Promise<LoadResponse>;

/** Clients that are spread evenly over the nodes. Each sends its next request `pauseMs` after the last response. */
export class Clients {
  readonly #samples: Sample[] = [];
  readonly #running: Promise<void>[];
  #requests = 0;
  #isStopped = false;

  constructor(nodes: readonly Instance[], count: number, pauseMs: number, send: Send) {
    this.#running = Array.from({ length: count }, (_, client) =>
      this.#run(nodes[client % nodes.length] as Instance, client, pauseMs, send),
    );
  }

  /** Waits for the requests in flight, and returns all. */
  async stop(): Promise<Sample[]> {
    this.#isStopped = true;
    await Promise.all(this.#running);
    return this.#samples;
  }

  async #run(node: Instance, client: number, pauseMs: number, send: Send): Promise<void> {
    const http = new LoadClient(node.url);
    while (!this.#isStopped) {
      this.#requests += 1;
      const start = performance.now();
      const timeout = setTimeout(() => http.close(), REQUEST_TIMEOUT_MS);
      const response = await send(http, { client, request: this.#requests }).catch((error) => ({
        status: 0,
        body: String(error),
      }));
      clearTimeout(timeout);
      this.#samples.push({ ...response, node, start, end: performance.now() });
      await pause(pauseMs);
    }
    http.close();
  }
}
