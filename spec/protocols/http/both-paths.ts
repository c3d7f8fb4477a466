/** Runs a test twice: once on the fast path, and once through Koa. */
import type { OutgoingHttpHeaders } from 'node:http';
import test, { type ExecutionContext } from 'ava';
import type { TestService } from '../../app/node/test-service.ts';
import { ask, keepingAlive, type Reply, serve } from './harness.ts';

export const START = Date.parse('2026-01-15T12:00:00Z');

type Json = ReturnType<typeof JSON.parse>;

/** `request` is a method and a path, like `POST /counter/c`. */
type Send<R> = (request: string, body?: string, headers?: OutgoingHttpHeaders) => Promise<R>;

export interface Session {
  /** The node's clock. It starts at `START`, and moves only when the test sets it. */
  readonly clock: { now: number };
  readonly service: TestService;
  readonly send: Send<Reply>;
  /** Like `send`, but asks for JSON and parses it. */
  readonly json: Send<Reply & { readonly json: Json }>;
}

export function testBothPaths(
  title: string,
  run: (t: ExecutionContext, session: Session) => Promise<void>,
  options: Parameters<typeof serve>[1] = {},
): void {
  for (const [name, routing] of [
    ['fast path', {}],
    ['Koa', { 'Content-Encoding': 'identity' }],
  ] as const) {
    test(`${title} (${name})`, async (t) => {
      const clock = { now: START };
      const { port, service, errors } = await serve(t, { ...options, clock });
      const agent = keepingAlive(t);
      const send: Session['send'] = (request, body = '', headers = {}) => {
        const [method = '', path = ''] = request.split(' ');
        // With a Buffer as the body, node:http sends each character of a header as one byte.
        const all = { 'Content-Length': body.length, ...routing, ...headers };
        return ask(port, method, path, { body: Buffer.from(body), headers: all, agent });
      };
      const json: Session['json'] = async (request, body, headers) => {
        const reply = await send(request, body, { Accept: 'application/json', ...headers });
        return { ...reply, json: JSON.parse(reply.text) };
      };
      await run(t, { clock, service, send, json });
      t.deepEqual(errors, []);
    });
  }
}
