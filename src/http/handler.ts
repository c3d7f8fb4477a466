/** The two entry points for requests, the fast path and Koa. Both call into `counter-routes.ts`. */
import type { RequestListener } from 'node:http';
import { NO_TOKENS } from '../auth/access.ts';
import { type Respond, toChange } from './answer.ts';
import { type AppOptions, createApp } from './app.ts';
import { Authenticator } from './authenticator.ts';
import { isReadCall, serveCounter } from './counter-routes.ts';
import { answerTo, hasKey } from './errors.ts';
import type { FastRequest } from './fast-parser.ts';

export interface Handler {
  readonly serve: RequestListener;
  readonly tokenIn: Authenticator['tokenIn'];
  /** Never throws. */
  readonly answer: (request: FastRequest, done: Respond) => void;
}

export function createHandler(options: AppOptions): Handler {
  const { authenticator = new Authenticator(NO_TOKENS), onError } = options;
  return {
    serve: createApp({ ...options, authenticator }).callback(),
    tokenIn: (authorization) => authenticator.tokenIn(authorization),
    answer(request, done) {
      const { headers } = request.fields;
      const reads = isReadCall(request);
      try {
        serveCounter(options, authenticator.clientOf(headers.authorization, reads), request, done);
      } catch (error) {
        const answer = answerTo(error, reads, onError);
        done(reads ? answer : toChange(answer, hasKey(headers)));
      }
    },
  };
}
