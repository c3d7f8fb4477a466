/** The routes that document the API: the OpenAPI document and the error codes. */
import type Router from '@koa/router';
import { quote } from '../api/quote.ts';
import { ERRORS, isErrorCode, problemType } from '../error-codes.ts';
import { respond, sendAnswer } from './answer.ts';
import { HttpProblem } from './errors.ts';
import { DOCUMENT } from './openapi/document.ts';

export function mountDocuments(router: Router): void {
  // Serialized once, because anyone can request it without a token.
  const headers = { 'Content-Type': 'application/json' };
  const document = { status: 200, headers, text: JSON.stringify(DOCUMENT), json: {} };
  router.get('/openapi.json', (ctx) => {
    ctx.respond = false;
    // Always JSON, regardless of the Accept header.
    sendAnswer(ctx.req, ctx.res, document, 'text');
  });
  router.get('/problems/:name', (ctx) => {
    const { name = '' } = ctx.params;
    if (!isErrorCode(name)) throw new HttpProblem('not-found', `unknown error code: ${quote(name)}`);
    const { description } = ERRORS[name];
    const json = { type: problemType(name), description };
    respond(ctx, { status: 200, headers: {}, text: `${description}\n`, json });
  });
}
