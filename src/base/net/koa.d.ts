/** Koa's types also allow for HTTP/2, but it only ever gets requests from node:http here. */
import type { IncomingMessage, ServerResponse } from 'node:http';

declare module 'koa' {
  interface DefaultContext {
    req: IncomingMessage;
    res: ServerResponse;
  }
}
